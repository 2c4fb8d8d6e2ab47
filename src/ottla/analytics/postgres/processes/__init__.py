"""A process for each session, so that any statement can be ended. See docs/design/sql.md#time-and-memory-limits.

The gateway's ``parent`` passes the client's socket to a ``child``. If a statement can be ended only with its process,
the child returns the session's ``state`` and exits, and another one continues.
"""
