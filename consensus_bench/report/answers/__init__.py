"""Puts the decisions of ``report.winners`` into words, with one module per metric."""
