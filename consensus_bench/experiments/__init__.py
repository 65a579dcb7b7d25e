"""The benchmark experiments. Each is a function that asks the lab for runs, and returns its tables.

Each kind has a package: comparison/, throughput/, failover/, elections/, study/ and, for ``plan``, placement/. Start
with its run.py. docs/architecture.md follows one comparison from its flags to its folder.
"""
