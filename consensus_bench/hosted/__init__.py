"""Runs a consensus implementation in another program, its *host*, as a protocol.

docs/internals/host-protocol.md has the interface.
"""
