"""Protobuf schemas without a compiler, and their values through the `protobuf` library (decision 0025)."""
