"""Works off a backlog in Arrow columns, without a Python object for each value (docs/design/sql.md#the-columnar-path).

``rule`` decides which queries qualify, and ``backlog`` when they begin. Only these two may be imported before that,
since the others import pyarrow: ``path`` decodes records (``decoding``), computes ``expressions``, and then either
aggregates the rows (``grouping``) or serializes them (``encoding``).

Invariant: nothing here reports an error or changes state. Wherever the general path would do anything but compute the
same value, a function raises ``ValueError``, and the general path takes the whole batch.
"""
