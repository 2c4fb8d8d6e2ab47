"""Local files as tables. DuckDB itself reads all but CSV."""
