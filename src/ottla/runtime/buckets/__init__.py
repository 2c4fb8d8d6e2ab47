"""Buckets of cloud providers and directories, for tiered storage and the object store connectors."""
