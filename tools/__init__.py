"""Maintainers' programs: the build hook, and the generators of the reference pages and of results/."""
