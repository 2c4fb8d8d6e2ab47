"""The key index of a log (``ottla.key.index``), imported when the first topic has one. Start with ``index``."""
