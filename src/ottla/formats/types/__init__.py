"""The logical type system of SQL, Connect and the command line, and its mappings to the formats.

See docs/design/services.md#logical-types.
"""
