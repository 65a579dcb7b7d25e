"""Simulates the best deployments."""
