"""The files of `ottla produce`: ``reading`` uses ``signatures`` to choose ``unpacking``, ``parquet`` or text."""
