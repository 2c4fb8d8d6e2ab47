"""The processes that `ottla start` and `ottla SERVICE start` run: brokers and services."""
