"""Latency, availability and downtime, computed from a run's operations."""
