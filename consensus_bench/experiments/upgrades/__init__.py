"""Upgrades the scenario files and manifests of earlier releases."""
