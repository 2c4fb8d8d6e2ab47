"""The parts of `ottla query`. They need the ``analytics`` extra: import them late."""
