"""Several instances of the registry for one cluster: one writes, all answer."""

from __future__ import annotations

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from itertools import pairwise
from pathlib import Path
from threading import Semaphore
from typing import Any

import pytest

from harness import clusters, names
from harness.services import Service, serving

SCHEMAS = 200
KILLS = 5
THREADS = 4


@pytest.fixture
def instances(cluster: clusters.Cluster, tmp_path: Path) -> Iterator[list[Service]]:
    places = [tmp_path / "one", tmp_path / "other"]
    for place in places:
        place.mkdir()
    with (
        serving("registry", cluster.bootstrap, places[0]) as one,
        serving("registry", cluster.bootstrap, places[1]) as other,
    ):
        yield [one, other]


def schema(name: str) -> dict[str, str]:
    return {"schema": f'{{"type":"record","name":"{name}","fields":[]}}'}


def ask(instances: list[Service], path: str, body: Any, start: int) -> Any:
    """Ask one instance after the other until one answers, as clients with several addresses do."""
    for number in range(start, start + 1000):
        try:
            status, answer = instances[number % len(instances)].ask(path, body)
        except OSError, HTTPException:
            continue
        if status < 500:
            assert status == 200, answer
            return answer
    raise AssertionError(f"{path} was not answered")


def test_each_instance_writes_and_all_see_it_at_once(instances: list[Service]) -> None:
    subject = names.unique("seen")
    for number, (writer, reader) in enumerate((instances, instances[::-1])):
        status, answer = writer.ask(f"/subjects/{subject}-{number}/versions", schema(f"Seen{number}"))
        assert status == 200, answer
        assert reader.ask(f"/schemas/ids/{answer['id']}/schema")[0] == 200
        assert writer.ask(f"/config/{subject}-{number}", {"compatibility": "NONE"}, method="PUT")[0] == 200
        assert writer.ask(f"/config/{subject}-{number}")[1]["compatibilityLevel"] == "NONE"
        assert writer.ask(f"/subjects/{subject}-{number}", method="DELETE") == (200, [1])
    # What the primary refuses is refused with its reason.
    for instance in instances:
        status, answer = instance.ask(f"/subjects/{subject}-0", method="DELETE")
        assert (status, answer["error_code"]) == (404, 40404)


def test_no_id_is_used_twice_and_none_is_lost_when_instances_are_killed(instances: list[Service]) -> None:
    prefix, rng = names.unique("killed"), random.Random(5)
    subjects = [f"{prefix}-{number}" for number in range(SCHEMAS)]
    kills = sorted(rng.sample(range(5, SCHEMAS - 5), KILLS))

    allowed = Semaphore(0)

    def register(number: int) -> int:
        allowed.acquire()
        subject = subjects[number]
        return int(ask(instances, f"/subjects/{subject}/versions", schema(subject.replace("-", "_")), number)["id"])

    with ThreadPoolExecutor(THREADS) as threads:
        registering = [threads.submit(register, number) for number in range(SCHEMAS)]
        for before, kill in pairwise((0, *kills)):
            # A few more than until the kill, which are under way then.
            allowed.release(kill - before + (THREADS if not before else 0))
            registering[kill - 1].result()
            victim = rng.choice(instances)
            victim.kill()
            victim.start()
        allowed.release(SCHEMAS)
        ids = [one.result() for one in registering]
    assert len(set(ids)) == SCHEMAS
    for instance in instances:
        for subject, number in zip(subjects, ids, strict=True):
            status, found = instance.ask(f"/schemas/ids/{number}/versions")
            assert (status, found) == (200, [{"subject": subject, "version": 1}])
            assert instance.ask(f"/schemas/ids/{number}/schema")[1]["name"] == subject.replace("-", "_")
