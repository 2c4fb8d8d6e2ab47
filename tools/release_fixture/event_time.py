"""A streams application and a SQL query whose watermarks stand in the middle of their repartition topics.

Both list the minutes of events in the order in which they are processed. Their upstream tasks join the events with a
table of gates, and wait for both inputs. So a task gets exactly as far as its newest gate, and keeps its backlog.

    partition 0   5 15 25 35 45 55 75 65 95 | gate 100
    partition 1   10 20 30 40 50 | gate 52 | 60 80 70

Partition 0 is written to the repartition topic first. The watermark then stops at 50. The committed offset is that of
55, and only the cursor in its metadata says that 10 to 40, which come after it, are processed. 65 has the order time
75 in a header, and the offsets of the upstream tasks have the last order times.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterable

from ottla.client import NewTopic
from ottla.client.sync import Admin
from release_fixture.release import PROGRAMS, Release, wait_until
from release_fixture.shop import ORDER_HEADER, Event, at, send
from release_fixture.topics import read, unread

PROGRAM = PROGRAMS / "sequence_app.py"
MAX_TASK_IDLE_MS = "3600000"
MINUTES = ((5, 15, 25, 35, 45, 55, 75, 65, 95), (10, 20, 30, 40, 50, 60, 80, 70))
KEYS = ("a", "d")
"""Both by partition."""
PROCESSED = [5, 10, 15, 20, 25, 30, 35, 40, 45]
NAME = "all"
STATEMENTS = """
CREATE STREAM events (id STRING KEY, name STRING, `minute` INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');
CREATE TABLE gates (id STRING PRIMARY KEY, state STRING) WITH (KAFKA_TOPIC='gates', VALUE_FORMAT='JSON');
CREATE TABLE listed AS SELECT e.name, COLLECT_LIST(e.`minute`) AS minutes
  FROM events e LEFT JOIN gates g ON e.id = g.id GROUP BY e.name;
"""
RESULTS = {"streams": "minutes", "sql": "LISTED"}


def write(release: Release) -> None:
    """Open the gates of one partition after the other."""
    shutil.copy(PROGRAM, release.directory)
    with release.started("sql"), Admin(release.bootstrap) as admin:
        bootstrap = release.bootstrap
        admin.create_topics(NewTopic(name, len(MINUTES)) for name in ("events", "gates", RESULTS["streams"]))
        properties = {"max.task.idle.ms": MAX_TASK_IDLE_MS}
        release.request("sql", "POST", "/ksql", {"ksql": STATEMENTS, "streamsProperties": properties})
        with release.process(PROGRAM.name, bootstrap, MAX_TASK_IDLE_MS):

            def groups() -> list[str]:
                stable = [group.group_id for group in admin.list_groups(states=["Stable"])]
                return [group for group in stable if group == "sequence" or "_LISTED_" in group]

            wait_until(lambda: len(groups()) == len(RESULTS), "the applications' start")
            repartitions = [topic.name for topic in admin.list_topics() if topic.name.endswith("-repartition")]
            send(bootstrap, [*events(0, MINUTES[0]), *events(1, MINUTES[1])])
            send(bootstrap, [gate(0, 100)])
            written = len(RESULTS) * len(MINUTES[0])
            wait_until(lambda: len(read(bootstrap, *repartitions)) == written, "the records of partition 0")
            send(bootstrap, [gate(1, 52)])
            wait_until(lambda: all(result(bootstrap, name) == PROCESSED for name in RESULTS), "the watermarks")
            _check_held_back(bootstrap, groups(), repartitions)
            release.kill_if_due()


def events(partition: int, minutes: Iterable[int], name: str = NAME) -> list[Event]:
    return [Event("events", KEYS[partition], {"name": name, "minute": minute}, at(0, minute)) for minute in minutes]


def gate(partition: int, minute: int) -> Event:
    return Event("gates", KEYS[partition], {"state": "open"}, at(0, minute))


def result(bootstrap: str, application: str) -> list[int]:
    """Return the minutes that one of the `RESULTS` has listed so far."""
    values = [record.value for record in read(bootstrap, RESULTS[application]) if record.key == NAME.encode()]
    if not values:
        return []
    newest = json.loads(values[-1] or b"")
    minutes: list[int] = newest["MINUTES"] if application == "sql" else newest
    return minutes


def _check_held_back(bootstrap: str, groups: list[str], repartitions: list[str]) -> None:
    after_offset = len((55, 75, 65, 95, 10, 20, 30, 40, 50))
    backlog = unread(bootstrap, groups)
    for topic in repartitions:
        if sum(count for partition, count in backlog.items() if partition.topic == topic) != after_offset:
            raise RuntimeError(f"the committed offset of {topic} is not before processed records: {backlog}")
        if not any(name == ORDER_HEADER for record in read(bootstrap, topic) for name, _ in record.headers):
            raise RuntimeError(f"no record of {topic} has an order time")
