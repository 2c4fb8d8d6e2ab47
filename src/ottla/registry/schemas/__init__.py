"""A registered schema: its type, canonical text, references and data contract."""
