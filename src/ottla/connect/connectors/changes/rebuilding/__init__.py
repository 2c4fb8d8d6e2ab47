"""Builds the copy of a table anew from its topics, for any sink that implements ``rebuild.Target``.

A rebuild reads the last record of each key into a temporary file (``latest_rows``), waits until those rows agree on the
key and the types, as after a backfill (``plan``), loads them beside the old table, and swaps the two.

No offset is committed past a held record, so a rebuild that is interrupted starts again.
"""
