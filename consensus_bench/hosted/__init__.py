"""Runs a consensus implementation in another program, its *host*, as a protocol.

docs/guide/hosts.md has the interface.
"""
