"""What several protocols share, so that an optimization or a rule is the same in each. No module here is a protocol."""
