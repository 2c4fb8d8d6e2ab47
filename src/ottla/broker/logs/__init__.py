"""Maintenance of logs and log directories: format, upgrade, cleaning, retention and moves."""
