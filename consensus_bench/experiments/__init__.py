"""The benchmark experiments. Each expands a scenario into runs, executes them and writes the results to a folder.

Each kind has a package: comparison/, throughput/, failover/, elections/, study/ and, for ``plan``, placement/. They
share config/ (settings), runs/ (execution) and metrics/ (statistics).

How a setting gets its value. api/scenarios.py drives steps 2 to 4:

1. config/fields.py: a field of a ``Config``, such as ``Scenario``, declares the default. A kind may change it.
2. A scenario file overrides that. ``migrations`` first converts it to the current format.
   config/chosen.py removes what a command once chose by itself, if it must be chosen again.
3. Flags or keywords override the file, once ``Config.stored`` has given them the same form.
4. The command chooses what is still open: ``Config.with_implied`` adds values such as the number of trials, and
   config/run_lengths.py sizes the runs. ``Config.of`` validates the result.
5. config/resolve.py: ``prepare`` turns it into a ``Setup``, with the sites, the leader and each protocol's options.
6. runs/job.py saves the resolved values as scenario.toml, whose table ``chosen`` lists those that nobody gave.

One comparison (comparison/run.py):

1. config/run_list.py expands the ``Setup`` into a run per protocol and seed, each with the simulator's ``Settings``.
   comparison/schedule.py adds the runs behind the scorecard's other rows.
2. runs/runner.py executes them in a process pool. runs/checkpoints.py keeps each result, so that a command can resume.
3. runs/measure.py simulates a run, checks its safety, and summarizes its operations with metrics/.
4. comparison/table_writer.py and comparison/manifest_entries.py fill the folder, which is all that a report reads.
"""
