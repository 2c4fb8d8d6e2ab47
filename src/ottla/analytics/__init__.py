"""Topics as tables: standard SQL over any Kafka cluster, with DuckDB. Needs the ``analytics`` extra.

``connection`` and ``result`` are the interface. A ``session`` runs each ``statement`` in DuckDB, where ``catalog`` has
declared the topics as views. DuckDB pulls their rows from ``scans``, which fetches records for ``decoding``.
``engines`` hides the differences between DuckDB's releases.
"""

try:
    import duckdb  # noqa: F401
    import pyarrow  # noqa: F401
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        "querying topics as tables needs the extra: pip install 'ottla[analytics]'", name=error.name
    ) from error

from ottla.analytics.connection import Connection, connect
from ottla.analytics.database import Column
from ottla.analytics.errors import AnalyticsError, BadRecordError, IncompleteHistoryError, TopicChangedError
from ottla.analytics.files.csv import CsvSettings
from ottla.analytics.result import Result
from ottla.analytics.scans.execution import Progress

__all__ = [
    "AnalyticsError",
    "BadRecordError",
    "Column",
    "Connection",
    "CsvSettings",
    "IncompleteHistoryError",
    "Progress",
    "Result",
    "TopicChangedError",
    "connect",
]
