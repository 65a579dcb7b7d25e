"""Readers of the reports that measure a disk (docs/profiles.md)."""
