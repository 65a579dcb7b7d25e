"""Readers of the reports that measure a disk (docs/scenarios.md#profiles)."""
