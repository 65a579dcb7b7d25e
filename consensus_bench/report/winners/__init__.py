"""Decides who wins, with one rule per metric. A rule takes samples; it reads no file and writes no sentence."""
