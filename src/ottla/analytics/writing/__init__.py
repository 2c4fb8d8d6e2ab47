"""Writes tables to topics: ``tables`` reads the source, ``records`` and ``encoders`` convert it, ``writer`` sends."""
