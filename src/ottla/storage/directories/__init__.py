"""The log directories of ``log.dirs``: their logs, their checkpoints, and moves between them."""
