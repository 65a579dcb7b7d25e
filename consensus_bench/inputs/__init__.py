"""Reads the files of other tools that describe a workload or a disk."""
