"""PostgreSQL's types, and their text and binary formats in results and parameters."""
