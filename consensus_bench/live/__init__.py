"""Runs protocols and etcd as real processes on loopback, with a topology's delays (docs/guide/live.md).

The *coordinator* is the process that starts a cluster, runs its clients and injects faults. Replica processes import
only ``server`` and its dependencies, which avoid NumPy and SimPy so that a replica starts quickly.
"""
