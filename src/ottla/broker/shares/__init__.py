"""The I/O shell of share groups: the delivery of records by partition leaders, and the access to stored state."""
