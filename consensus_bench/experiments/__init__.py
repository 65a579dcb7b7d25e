"""The benchmark experiments. Each is a function that asks the lab for runs, and returns its tables.

Each kind has a package: comparison/, throughput/, failover/, elections/ and study/. Its settings come from
scenario/, its runs from lab/, and the formats of its tables from folder/. variants.py repeats runs with changed
settings, and table_kinds.py makes a kind from one function and one table.

Start with comparison/run.py, or the module of that name in another kind. The manual's page on the architecture follows
one comparison from its flags to its folder, which is all that report/ reads.
"""
