"""The optional compiled engine: its build, its loader and its event queue (docs/internals/architecture.md#engines)."""
