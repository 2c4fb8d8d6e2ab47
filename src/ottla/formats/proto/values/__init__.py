"""Protobuf values to and from the messages of the `protobuf` library."""
