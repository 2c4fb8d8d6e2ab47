"""Two ways to drive DuckDB, behind one ``interface`` (docs/design/sql.md#analytics).

``public`` works with every supported release. ``private`` is a shortcut for the releases whose private interfaces are
tested: it tells DuckDB the size of each topic, and binds any statement without running it.
"""

import os
from typing import Final

import duckdb

from ottla.analytics.database import RELEASE
from ottla.analytics.engines.interface import Engine

_PRIVATE_RELEASES: Final = ((2, 0),)


def engine_for(database: duckdb.DuckDBPyConnection) -> Engine:
    """Return the engine for the installed DuckDB. ``OTTLA_DUCKDB_PUBLIC=1`` chooses the public one."""
    if uses_private_interfaces():
        from ottla.analytics.engines.private import PrivateEngine  # noqa: PLC0415 - other releases lack its imports

        return PrivateEngine(database)
    from ottla.analytics.engines.public import PublicEngine  # noqa: PLC0415 - pyarrow.dataset imports pandas

    return PublicEngine(database)


def uses_private_interfaces() -> bool:
    return RELEASE in _PRIVATE_RELEASES and os.environ.get("OTTLA_DUCKDB_PUBLIC") != "1"
