"""The benchmark experiments. Each is a function that asks the lab for runs, and returns its tables.

Each kind has a package: comparison/, throughput/, failover/, elections/, study/ and, for ``plan``, placement/. They
share config/ (settings), runs/ (shared tables) and metrics/ (statistics).

How a setting gets its value. api/scenarios.py drives steps 2 to 4:

1. config/fields.py: a field of a ``Config``, such as ``Scenario``, declares the default. A kind may change it.
2. A scenario file overrides that. ``migrations`` first converts it to the current format.
   config/chosen.py removes what a command once chose by itself, if it must be chosen again.
3. Flags or keywords override the file, once ``Config.stored`` has given them the same form. The result is ``Given``,
   which config/command_line.py prints as the recorded command.
4. The command chooses what is still open: ``Config.with_implied`` adds values such as the number of trials, and
   config/run_lengths.py sizes the runs. ``Config.of`` validates the result.
5. config/resolve.py: ``prepare`` turns it into a ``Setup``, with the sites, the leader and each protocol's options.
6. runs/job.py saves the resolved values as scenario.toml, whose table ``chosen`` lists those that nobody gave.

One comparison (``compare`` in comparison/run.py):

1. config/run_list.py expands the ``Setup`` into a ``Run`` per protocol and seed. comparison/workloads.py adds the
   variants behind the scorecard's other rows.
2. The lab (../lab/lab.py) recalls each run's ``Outcome``, or has runs/measure.py simulate it and check its safety.
3. comparison/results.py makes the tables and the manifest.
4. ../lab/conduct.py writes them to the folder, which is all that a report reads.
"""
