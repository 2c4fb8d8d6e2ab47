"""Topics as tables. The suite needs the ``analytics`` extra.

A test that uses `bootstrap` or `make_topic` runs on the cluster of `--cluster`, so CI repeats it on Apache Kafka. With
`ottla_bootstrap` or `make_ottla_topic` it runs once. Both kinds share one registry, and use topics of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from types import ModuleType

import pytest

from harness import clusters, names
from harness.services import serving
from ottla.client.sync import Admin


class ModuleWithExtra(pytest.Module):
    """A test module that is skipped, before its imports can fail, if the extra is not installed."""

    def _getobj(self) -> ModuleType:
        pytest.importorskip("duckdb")
        pytest.importorskip("pyarrow")
        return super()._getobj()


def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> pytest.Module:
    return ModuleWithExtra.from_parent(parent, path=module_path)


def pytest_runtest_setup(item: pytest.Item) -> None:
    from ottla.analytics.database import RELEASE

    if RELEASE < (2, 0) and (item.get_closest_marker("duckdb_2") or item.path.parent.name == "postgres"):
        pytest.skip("needs DuckDB 2")


@pytest.fixture(params=["default", "public"])
def engine(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Repeat a test through DuckDB's public interfaces, which a newer release would get."""
    if request.param == "public":
        monkeypatch.setenv("OTTLA_DUCKDB_PUBLIC", "1")


@pytest.fixture(scope="session")
def bootstrap(cluster: clusters.Cluster) -> str:
    """The address of the cluster of `--cluster`."""
    return cluster.bootstrap


@pytest.fixture(scope="session")
def ottla_bootstrap(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of an Ottla node that only this suite uses."""
    node = clusters.OttlaNode(tmp_path_factory.mktemp("analytics") / "data", config={"log.retention.ms": "-1"})
    node.start()
    yield node.bootstrap
    node.stop()


@pytest.fixture(scope="session")
def registry_url(ottla_bootstrap: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The registry for both clusters. On the cluster of `--cluster` it would join the registries of other suites."""
    with serving("registry", ottla_bootstrap, tmp_path_factory.mktemp("registry")) as service:
        yield service.url


@pytest.fixture(scope="session")
def make_topic(bootstrap: str) -> Callable[..., str]:
    """`create_topic` for the cluster of `--cluster`."""
    return partial(create_topic, bootstrap)


@pytest.fixture(scope="session")
def make_ottla_topic(ottla_bootstrap: str) -> Callable[..., str]:
    """`create_topic` for the suite's own node."""
    return partial(create_topic, ottla_bootstrap)


def create_topic(
    bootstrap: str, partitions: int = 1, config: Mapping[str, str] | None = None, *, prefix: str = "topic"
) -> str:
    """Create a topic whose records never expire. Return its name, which needs no quotes in SQL."""
    name = names.unique(prefix).replace("-", "_")
    with Admin(bootstrap) as admin:
        admin.create_topic(name, partitions=partitions, config={"retention.ms": "-1", **(config or {})})
    return name
