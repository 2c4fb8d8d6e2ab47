"""Reads a topic for DuckDB: which offsets a statement sees and needs, and their records as Arrow batches."""
