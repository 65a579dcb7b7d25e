"""Many independent groups of a log protocol on shared machines: the protocols ``NAME+groups``.

See docs/guide/groups.md.
"""
