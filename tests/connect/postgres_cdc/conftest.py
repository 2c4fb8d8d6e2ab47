from collections.abc import Iterator

import pytest

from harness.postgres import Postgres, postgres_server, programs
from harness.postgres_cdc.database import CdcDatabase


@pytest.fixture(scope="session")
def server() -> Iterator[Postgres]:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    if (binaries := programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres_server(binaries) as running, pytest.MonkeyPatch.context() as patch:
        patch.setattr("ottla.connect.connectors.debezium.task.WAIT_SECONDS", 0.01)  # Many tests poll in vain.
        yield running


@pytest.fixture
def database(server: Postgres) -> Iterator[CdcDatabase]:
    with CdcDatabase(server) as created:
        yield created
