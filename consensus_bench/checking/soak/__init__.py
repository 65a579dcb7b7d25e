"""Randomized fault injection with minimization of failures (docs/guide/soak.md)."""
