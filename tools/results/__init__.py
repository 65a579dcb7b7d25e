"""Generators of the committed pages in results/; `make results NAME=...` runs them."""
