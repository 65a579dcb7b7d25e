"""Simulates what an experiment asks for, or recalls it, and keeps the experiment's folder.

lab.py is all that an experiment sees. It gives the work to workers.py or cluster.py, and store.py remembers the
outcomes. conduct.py is the life cycle of a folder, which job.py starts for a scenario. user_protocols.py and
user_processes.py bring a user's objects to the workers, and provenance.py identifies the code that ran.
"""
