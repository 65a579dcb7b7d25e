"""Many independent groups of a log protocol on shared machines: the protocols ``NAME+groups`` (docs/groups.md)."""
