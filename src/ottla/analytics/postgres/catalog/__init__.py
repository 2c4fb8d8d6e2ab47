"""``pg_catalog`` and ``information_schema``: tables in a DuckDB of their own, which describe the topics."""
