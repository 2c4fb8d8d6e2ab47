"""Changes that wait for other changes: for a parent, for the removal of children, or for a unique value.

The rows of different tables and partitions arrive in any order, so the source's valid history is not valid for the
target's constraints. Only its end is (docs/design/connect.md#change-events-in-sinks).
"""
