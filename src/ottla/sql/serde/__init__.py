"""Rows and keys to and from the bytes of records."""
