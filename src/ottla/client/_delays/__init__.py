"""Delivers delayed records, and stores retries as such (docs/design/clients.md#delayed-jobs)."""
