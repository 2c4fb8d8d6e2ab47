from collections.abc import Iterator

import pytest

from harness.clusters import Cluster
from harness.connect_workers import connect_cluster
from harness.mariadb import Mariadb
from harness.mysql_cdc.servers import binlog_server
from harness.names import unique
from harness.postgres import Postgres, postgres_server, programs
from harness.verification import Verifier


@pytest.fixture(scope="package")
def verifier(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Verifier]:
    with connect_cluster(cluster.bootstrap, tmp_path_factory.mktemp("verify"), unique("connect"), {}) as start:
        yield Verifier(start(), cluster.bootstrap)


@pytest.fixture(scope="package")
def postgres() -> Iterator[Postgres]:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    if (binaries := programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres_server(binaries) as running:
        yield running


@pytest.fixture(
    scope="package",
    params=[
        "mysql-8.4",
        pytest.param("mariadb", marks=pytest.mark.soak),
        pytest.param("mysql-9", marks=pytest.mark.soak),
    ],
)
def binlog(request: pytest.FixtureRequest) -> Iterator[Mariadb]:
    with binlog_server({"default-time-zone": "-03:00"}, request.param) as running:
        yield running


@pytest.fixture(scope="package")
def mysql() -> Iterator[Mariadb]:
    with binlog_server() as running:
        yield running
