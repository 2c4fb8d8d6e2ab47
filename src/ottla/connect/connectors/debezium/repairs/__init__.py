"""Backfills that must wait for others: for consumers after keys have moved, or for a registry to accept a schema."""
