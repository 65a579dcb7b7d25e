"""What the experiments write and the reports read: the names and schemas of tables, and the result of a plan."""
