"""The benchmark experiments. Each is a function that asks the lab for runs, and returns its tables.

Each kind has a package: comparison/, throughput/, failover/, elections/, study/ and, for ``plan``, placement/. It
starts from a ``Setup``, which scenario/ makes.

One comparison (``compare`` in comparison/run.py):

1. scenario/run_list.py expands the ``Setup`` into a ``Run`` per protocol and seed. comparison/workloads.py adds the
   variants behind the scorecard's other rows.
2. The lab (lab/lab.py) recalls each run's ``Outcome``, or has measure/execution.py simulate it and check its safety.
3. comparison/results.py makes the tables and the manifest.
4. lab/conduct.py writes them to the folder, which is all that a report reads.
"""
