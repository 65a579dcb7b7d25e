"""Loads latency and price tables. Start at loading.py; tables.py turns a table into values by pair of sites."""
