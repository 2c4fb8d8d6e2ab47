"""Several instances of the registry: election of the primary, and forwarding of writes to it."""
