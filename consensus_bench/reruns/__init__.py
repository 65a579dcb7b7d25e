"""Reruns parts of a finished comparison, and turns them into scenes for the player (docs/player.md)."""
