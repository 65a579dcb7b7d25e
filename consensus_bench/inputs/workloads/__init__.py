"""Reads workloads: presets, YCSB properties files and traces."""
