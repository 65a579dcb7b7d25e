"""How figures are made: the style, colours and maps, and what is read back from a finished chart."""
