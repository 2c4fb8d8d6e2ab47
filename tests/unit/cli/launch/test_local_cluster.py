"""The free ports of `ottla start --brokers N`, which its nodes open seconds after they were chosen."""

import random
import secrets
from contextlib import ExitStack

import pytest

from harness.processes import free_port
from ottla.cli.launch.local_cluster import LOCAL, PORTS, free_ports


def test_two_clusters_that_draw_the_same_ports_get_different_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    chosen: list[int] = []
    with ExitStack() as reservations:
        for _ in range(2):
            monkeypatch.setattr(secrets, "randbelow", random.Random(1).randrange)
            chosen += free_ports(LOCAL, 3, reservations)
    assert len(set(chosen)) == 6


def test_the_port_of_another_tests_stopped_node_is_left_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    port, randbelow = free_port(), secrets.randbelow
    first = iter([port - PORTS.start])
    monkeypatch.setattr(secrets, "randbelow", lambda limit: next(first, randbelow(limit)))
    with ExitStack() as reservations:
        assert free_ports(LOCAL, 1, reservations) != [port]
