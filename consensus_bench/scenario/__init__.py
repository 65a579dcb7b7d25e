"""Declares, merges and resolves the settings of an experiment.

How a setting gets its value. api/scenarios.py drives steps 2 to 4:

1. fields.py: a field of a ``Config``, such as ``Scenario``, declares the default. A kind may change it.
2. A scenario file overrides that. ``migrations`` first converts it to the current format. chosen.py removes what a
   command once chose by itself, if it must be chosen again.
3. Flags or keywords override the file, once ``Config.stored`` has given them the same form. The result is ``Given``,
   which command_line.py prints as the recorded command.
4. The command chooses what is still open: ``Config.with_implied`` adds values such as the number of trials, and
   run_lengths.py sizes the runs. ``Config.of`` validates the result.
5. resolve.py: ``prepare`` turns it into a ``Setup``, with the sites, the leader and each protocol's options.
6. lab/job.py saves the resolved values as scenario.toml, whose table ``chosen`` lists those that nobody gave.

scenario.py declares the settings of a comparison, and failover.py, throughput.py, elections.py, study.py and
planning.py those of the other kinds. choices.py chooses the load and the lengths that a user leaves open. For ``plan``,
placement.py searches for the sites of the replicas.
"""
