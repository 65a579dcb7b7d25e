"""What was run: the sites, the machines, the load, the faults, the roles and the options."""
