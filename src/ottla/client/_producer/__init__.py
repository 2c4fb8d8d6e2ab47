"""The producer: partitioning, batching, sending, idempotence and transactions."""
