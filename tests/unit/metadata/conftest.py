"""Controllers without a driver, on an empty cluster."""

from collections.abc import Callable

import pytest

from harness.pure_controller import Cluster


@pytest.fixture
def make_cluster() -> Callable[..., Cluster]:
    return Cluster


@pytest.fixture
def one() -> Cluster:
    """One broker, ready."""
    cluster = Cluster()
    cluster.join(1)
    return cluster
