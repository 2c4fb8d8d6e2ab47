"""Exact conversion and validation of the values that serializers write and read, and scanners of flat records."""
