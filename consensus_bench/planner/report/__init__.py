"""The output of ``plan``."""
