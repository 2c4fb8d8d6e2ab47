"""Log compaction: the cleanable range of a log, and the process that cleans it."""
