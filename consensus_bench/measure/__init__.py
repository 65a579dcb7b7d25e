"""Describes a run, simulates it and measures its outcome."""
