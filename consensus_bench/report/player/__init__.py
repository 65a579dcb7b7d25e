"""The step-through player (docs/guide/player.md): its input format, its page and its static figure."""
