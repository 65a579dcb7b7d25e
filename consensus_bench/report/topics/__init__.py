"""The row builders. Each turns plain frames and a manifest into rows of estimates, for a command or a study."""
