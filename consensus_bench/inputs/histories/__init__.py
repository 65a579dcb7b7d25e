"""Reads and checks histories that other tools recorded. ``reader.read_history`` detects the format."""
