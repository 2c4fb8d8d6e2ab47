"""History by key, and the event store that is built on it."""
