"""Each test runs on every server. Those that its module does not name in ``SERVERS_IN_CI`` are left to the soak."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache

import pytest

from harness.mariadb import Mariadb
from harness.mysql_cdc.database import CdcDatabase
from harness.mysql_cdc.servers import SERVER_NAMES, ServerName, binlog_server


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "server" not in metafunc.fixturenames:
        return
    marker = metafunc.definition.get_closest_marker("servers")
    names = SERVER_NAMES if marker is None else marker.args
    in_ci = (None, *getattr(metafunc.module, "SERVERS_IN_CI", ("mariadb",)))
    servers = [pytest.param(name, marks=() if name in in_ci else pytest.mark.soak) for name in names]
    metafunc.parametrize("server", servers, indirect=True)


@pytest.fixture(scope="session")
def start_server() -> Iterator[Callable[[ServerName | None], Mariadb]]:
    """Start each server when it is first needed."""
    with ExitStack() as stack:
        yield cache(lambda name: stack.enter_context(binlog_server({"default-time-zone": "-03:00"}, name)))


@pytest.fixture
def server(request: pytest.FixtureRequest, start_server: Callable[[ServerName | None], Mariadb]) -> Mariadb:
    return start_server(request.param)


@pytest.fixture
def database(server: Mariadb) -> Iterator[CdcDatabase]:
    with CdcDatabase(server) as created:
        yield created
