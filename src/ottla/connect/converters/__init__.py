"""Converters between the values of connectors and the bytes of records."""
