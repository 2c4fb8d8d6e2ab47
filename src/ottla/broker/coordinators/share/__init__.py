"""The shell of the share coordinator, and the persister through which other parts of a broker call it."""
