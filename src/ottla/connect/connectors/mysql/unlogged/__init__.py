"""Changes that the binlog has no rows for: how they are noticed, and the backfills that make up for them."""
