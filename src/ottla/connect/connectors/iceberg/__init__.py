"""The Apache Iceberg sink, on pyiceberg. ``connector`` and the settings import without that library.

See docs/design/connect.md#iceberg.
"""
