"""Writes output without harm to a user's files, reads documents within limits, and quotes printed commands."""
