"""What the experiments write and the reports read: a run folder's manifest and tables.

comparison.py, failover.py, throughput.py, elections.py and study.py have the tables of each kind, and tables.py writes
them. scores.py declares the scores that summarize them. Reports read the manifest through typed_manifest.py.
"""
