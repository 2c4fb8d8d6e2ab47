"""Refuses to resume a task whose committed state was built by a topology that does not fit this one (decision 0083)."""
