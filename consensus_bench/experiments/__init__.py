"""The benchmark experiments. Each is a function that asks the lab for runs, and returns its tables.

Each kind has a package: comparison/, throughput/, failover/, elections/, study/ and, for ``plan``, placement/. Start
with its run.py. Its settings come from scenario/, its runs from lab/, and the formats of its tables from folder/.
docs/architecture.md follows one comparison from its flags to its folder.
"""
