"""The rules of topics with ``ottla.key.index``: conditional appends, and the history of a key."""
