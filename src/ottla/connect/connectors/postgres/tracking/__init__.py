"""Notices when a topic may differ from its table. The WAL has no DDL, so that takes the catalogs and the stream.

``inspection`` reads the catalogs, ``fingerprint`` compares them with what was stored, and ``snapshot_plan`` acts on it.
"""
