"""Keeps the users of a service from slowing each other down: their quotas, and fair shares of what has a limit."""
