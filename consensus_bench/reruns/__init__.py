"""Reruns parts of a finished comparison, and turns them into scenes for the player (docs/guide/player.md)."""
