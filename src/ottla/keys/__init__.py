"""The rules of topics with ``ottla.key.index``: conditional appends, the history of a key, and its erasure."""
