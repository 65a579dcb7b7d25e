"""The result of a plan, and the settings that follow from it for each system."""
