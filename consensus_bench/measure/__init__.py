"""Describes a run, simulates it and measures its outcome.

simulate.py turns a ``Run`` (run.py) into an ``Outcome`` (outcome.py), through execution.py or, for a fault, trial.py.
metrics/ computes statistics from its ``Operations`` (operations.py), and limits.py checks them against a user's
thresholds. metrics/definition.py has ``Column`` and ``Metric``, with which a table declares each of its measures.
"""
