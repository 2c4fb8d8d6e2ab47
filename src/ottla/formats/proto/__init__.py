"""Protobuf schemas without a compiler, and their values through the `protobuf` library.

See docs/design/services.md#protobuf.
"""
