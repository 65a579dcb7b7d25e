"""The optional compiled engine: its build, its loader and its event queue (docs/architecture.md#engines)."""
