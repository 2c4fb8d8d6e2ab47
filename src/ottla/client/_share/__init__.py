"""The consumer of share groups (KIP-932), and the worker on top of it."""
