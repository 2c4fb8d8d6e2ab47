"""Refuses to resume a task whose committed state was built by a topology that does not fit this one.

See docs/design/streams.md#checkpoints.
"""
