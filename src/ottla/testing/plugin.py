"""The pytest plugin: the session fixtures ``kafka``, ``secure_kafka`` and ``kafka_cluster``.

It works with pytest-xdist: every worker has its own brokers on free ports, with their own temporary directory. The ini
option ``ottla_config`` contains settings for the brokers, one ``key=value`` per line, and ``ottla_apply`` names a
manifest that they get when they start.

The hooks give each test and fixture a ``Scope``, also for a ``KafkaBroker`` that a user's own fixture has started. They
are wrappers of the old style, because every run of pytest loads them, with whichever version of pluggy.
"""

import sys
from collections.abc import Generator, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING, Any

import pytest

from ottla.testing.scopes import after_each_test, new_scope

if TYPE_CHECKING:
    from ottla.testing.broker import KafkaBroker
    from ottla.testing.cluster import KafkaCluster
    from ottla.testing.temporary import TemporaryKafka


class _PlainImports:
    """An import hook that finds Ottla's modules before the hook of pytest.

    pytest rewrites the assertions in all modules of a package with a plugin. When the broker's modules are compiled for
    the first time, as in every CI job, that takes most of a second.
    """

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path) if name.startswith("ottla.") else None


sys.meta_path.insert(0, _PlainImports)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "ottla_config",
        type="linelist",
        default=[],
        help="broker settings for the kafka fixtures, one key=value per line",
    )
    parser.addini(
        "ottla_apply",
        type="paths",
        default=[],
        help="manifests of `ottla apply` for the kafka fixtures, relative to the ini file",
    )
    parser.addini(
        "ottla_security_protocol",
        default="SASL_PLAINTEXT",
        help="protocol of the secure_kafka fixture: SASL_PLAINTEXT, or SASL_SSL with the extra ottla[secure]",
    )


@pytest.fixture(scope="session")
def kafka(request: pytest.FixtureRequest) -> "Iterator[KafkaBroker]":
    """A running broker: ``kafka.bootstrap_servers`` is its address, ``kafka.topic()`` makes a topic for one test."""
    from ottla.testing.broker import KafkaBroker  # noqa: PLC0415 - only for runs that use the fixture

    yield from _running(KafkaBroker(config=_settings(request)), request)


@pytest.fixture(scope="session")
def secure_kafka(request: pytest.FixtureRequest) -> "Iterator[KafkaBroker]":
    """A running broker with SASL and ACLs: ``user()`` returns the settings of a client, ``allow()`` creates ACLs."""
    from ottla.testing.broker import KafkaBroker  # noqa: PLC0415 - as above

    protocol = request.config.getini("ottla_security_protocol")
    yield from _running(KafkaBroker(config=_settings(request), security_protocol=protocol), request)


@pytest.fixture(scope="session")
def kafka_cluster(request: pytest.FixtureRequest) -> "Iterator[KafkaCluster]":
    """Three running brokers: ``kill(node_id)`` takes one down, ``resume()`` brings it back."""
    from ottla.testing.cluster import KafkaCluster  # noqa: PLC0415 - as above

    yield from _running(KafkaCluster(config=_settings(request)), request)


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, Any]:
    with new_scope() as scope:
        yield
    if scope.is_used:
        request.addfinalizer(scope.end)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, Any]:
    with new_scope() as scope:
        yield
    if scope.is_used:
        # The last finalizer runs first, so the broker is back before fixtures flush and close their clients.
        item.addfinalizer(scope.end)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown() -> Generator[None, Any]:
    with new_scope() as scope:
        outcome = yield
    for clean_up in (scope.end, *after_each_test):
        try:
            clean_up()
        except Exception as error:
            if outcome.excinfo is None:
                outcome.force_exception(error)


def _settings(request: pytest.FixtureRequest) -> dict[str, str]:
    lines = request.config.getini("ottla_config")
    if not lines:
        return {}
    from ottla.config.sources import parse_assignments  # noqa: PLC0415 - only for runs with settings

    return parse_assignments(lines)


def _running[K: TemporaryKafka](brokers: K, request: pytest.FixtureRequest) -> Iterator[K]:
    brokers.manifests = tuple(request.config.getini("ottla_apply"))

    def start_if_stopped() -> None:
        """Give the next test a broker after one has called ``stop``. The failure of a broker is reported once."""
        if not brokers.is_running:
            try:
                brokers.stop()
            finally:
                brokers.start()

    with brokers:
        after_each_test.append(start_if_stopped)
        yield brokers
        after_each_test.remove(start_if_stopped)
