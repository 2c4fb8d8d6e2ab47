"""Edits of a statement before DuckDB gets it: ``fractions`` and ``spellings``, both by way of ``tokens``."""
