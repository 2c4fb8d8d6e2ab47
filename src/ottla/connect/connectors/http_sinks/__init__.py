"""What the sinks that write over HTTP share: the connection, and retries that repeat nothing."""
