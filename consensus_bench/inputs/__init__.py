"""Reads a user's files: latency/, workloads/, disks/ and histories/. tabular/ reads the tables of all of them."""
