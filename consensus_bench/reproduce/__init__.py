"""Simulates published experiments and compares the results with the published values (docs/guide/reproduce.md)."""
