"""Configuration changes while the broker runs."""
