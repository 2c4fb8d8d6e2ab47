"""The configuration of workers, of connectors and of their clients."""
