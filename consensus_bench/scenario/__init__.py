"""Declares, merges and resolves the settings of an experiment.

    file, flags, keywords -> Given -> Scenario -> Setup

1. scenario.py declares the settings of a comparison and their defaults, in the terms of fields.py. failover.py,
   throughput.py, elections.py and study.py declare those of the other kinds.
2. given.py merges a file, which scenario_file.py reads, with the flags or keywords. ``Given`` has only what the user
   stated. api/scenarios.py drives this step.
3. choices.py completes it to a ``Scenario``: it chooses the load, and run_lengths.py sizes the runs.
4. resolve.py makes that a ``Setup``, with the sites, the leader and each protocol's options (entries.py).

command_line.py prints ``Given`` as the recorded command, and scenario_file.py saves it with the resolved values.
"""
