"""A topic as server-sent events. The client keeps the position, so any proxy can resume a stream."""
