from collections.abc import Iterator

import pytest

from harness.database_servers import programs_of
from harness.postgres import Postgres, postgres_server, programs
from harness.postgres_cdc.database import CdcDatabase

QUICK_FLUSH = {"wal_writer_delay": "5ms"}
"""An inspection of the catalogs may wait for the WAL writer."""


@pytest.fixture(scope="session")
def server() -> Iterator[Postgres]:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    if (binaries := programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres_server(binaries, QUICK_FLUSH) as running, pytest.MonkeyPatch.context() as patch:
        patch.setattr("ottla.connect.connectors.debezium.task.WAIT_SECONDS", 0.01)  # Many tests poll in vain.
        yield running


@pytest.fixture(scope="session")
def server_18(server: Postgres) -> Iterator[Postgres]:
    del server  # It skips the test without the driver, and shortens the polls.
    with postgres_server(programs_of("postgresql-18"), QUICK_FLUSH) as running:
        yield running


@pytest.fixture
def database_18(server_18: Postgres) -> Iterator[CdcDatabase]:
    with CdcDatabase(server_18) as created:
        yield created


@pytest.fixture
def database(server: Postgres) -> Iterator[CdcDatabase]:
    with CdcDatabase(server) as created:
        yield created
