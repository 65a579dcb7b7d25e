"""The files of an output folder: their names, the manifest and the tables."""
