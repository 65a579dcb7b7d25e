"""Converts stored data of any release to today's. Each step maps plain data to plain data and writes no file.

This package imports nothing else of the project, so a step that needs one of its types stays with its reader.
"""
