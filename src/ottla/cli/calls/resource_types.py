"""The kinds of resources that can be configured. In a module of its own, so that `--help` imports nothing else."""

from typing import Final

RESOURCES: Final = ("topic", "broker", "broker-logger", "client-metrics", "group")
