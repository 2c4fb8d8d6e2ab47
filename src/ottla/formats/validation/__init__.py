"""Checks of produced records against registered schemas, for the broker's schema validation."""
