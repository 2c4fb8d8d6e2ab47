"""Opening a log after a clean shutdown or a crash: its segments, indexes and producer state."""
