"""Simulates what an experiment asks for, or recalls it, and keeps the experiment's folder.

lab.py is all that an experiment sees. It recalls outcomes from store.py, and gives the remaining work to workers.py or
cluster.py. output_folder.py is the life cycle of a folder. user_protocols.py and user_processes.py bring a user's
objects to the workers, and provenance.py identifies the code that ran.
"""
