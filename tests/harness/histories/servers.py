"""The servers that all histories of a run share. Each starts when it is first needed."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cached_property
from typing import Self, cast

import pytest

from harness import opensearch, postgres
from harness.database_servers import programs_of
from harness.histories.history import Release, is_postgres
from harness.mariadb import Mariadb
from harness.mysql_cdc.servers import ServerName, binlog_server
from ottla.testing import KafkaBroker

Server = postgres.Postgres | Mariadb


class Servers:
    def __init__(self) -> None:
        self._stack = ExitStack()
        self._databases: dict[Release, Server] = {}

    def database(self, release: Release) -> Server:
        if release not in self._databases:
            self._databases[release] = self._stack.enter_context(database_server(release))
        return self._databases[release]

    @cached_property
    def registry_url(self) -> str:
        return self._stack.enter_context(KafkaBroker()).schema_registry_url

    @cached_property
    def search(self) -> opensearch.OpenSearch:
        if (environment := opensearch.prefix()) is None:
            pytest.skip("OpenSearch is not installed")
        return self._stack.enter_context(opensearch.opensearch_server(environment))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()


def database_server(release: Release) -> AbstractContextManager[Server]:
    """Run a server. Skip the test if it is not installed."""
    if is_postgres(release):
        return _postgres_server(release)
    return binlog_server(None, cast(ServerName, release))


@contextmanager
def _postgres_server(release: Release) -> Iterator[postgres.Postgres]:
    binaries = programs_of("postgresql-18") if release == "postgresql-18" else postgres.programs()
    if binaries is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres.postgres_server(binaries, {"autovacuum": "off"}) as server:
        server.value("CREATE ROLE cdc LOGIN REPLICATION")
        yield server
