"""Readers of the reports that measure a disk (docs/reference/scenarios.md#profiles)."""
