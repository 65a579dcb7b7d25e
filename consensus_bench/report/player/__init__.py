"""The step-through player (docs/player.md): its input format, its page and its static figure."""
