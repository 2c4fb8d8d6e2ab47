"""The console on a large cluster: `python bench/console.py` (10,000 topics and 5,000 groups).

The first request to a console waits for its first sample. Then each list is requested in turn, as an open page does,
while the console keeps sampling the cluster. "after a change" is the first request after a topic was created.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

HERE = Path(__file__).resolve().parent
for place in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

from harness.clusters import make_node  # noqa: E402  # the path above comes first
from harness.services import Service, serving  # noqa: E402  # the path above comes first
from ottla.client import NewTopic, TopicPartition  # noqa: E402  # the path above comes first
from ottla.client.sync import Admin, Producer  # noqa: E402  # the path above comes first

LISTS = (
    "topics",
    "topics?sort=-size&q=7",
    "groups",
    "groups?sort=-lag",
    "partitions",
    "brokers",
    "overview",
    "health",
    "lineage",
    "tiers",
    "reassignments",
    "topics/topic-7",
    "groups/group-7",
)
SEARCHED = "searched"


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.add_argument("--topics", type=int, default=10_000)
    parser.add_argument("--groups", type=int, default=5_000)
    parser.add_argument("--records", type=int, default=1_000_000, help="of the topic that is searched")
    parser.add_argument("--seconds", type=float, default=60)
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="ottla-console-") as scratch:
        node = make_node(options.cluster, Path(scratch) / "node")
        node.start()
        try:
            _fill(node.bootstrap, options.topics, options.groups, options.records)
            with serving("console", node.bootstrap, Path(scratch)) as console:
                _measure_search(console, options.records)
                _measure_lists(console, options.seconds)
        finally:
            node.stop()
    return 0


def _fill(bootstrap: str, topics: int, groups: int, records: int) -> None:
    with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        for first in range(0, topics, 500):
            numbers = range(first, min(first + 500, topics))
            admin.create_topics([NewTopic(name=f"topic-{number}", partitions=1) for number in numbers])
        for number in range(groups):
            admin.alter_group_offsets(f"group-{number}", {TopicPartition(f"topic-{number % topics}", 0): 0})
        admin.create_topic(SEARCHED, partitions=3)
        producer.send_many(SEARCHED, (b'{"id":%d,"note":"%b"}' % (number, b"x" * 80) for number in range(records)))


def _measure_search(console: Service, records: int) -> None:
    started, page = time.perf_counter(), {"cursor": "", "remaining": records}
    while page["remaining"]:
        status, page = console.ask(f"/api/v1/topics/{SEARCHED}/records?contains=absent&cursor={page['cursor']}")
        assert status == 200, page
    print(f"text search: {records / (time.perf_counter() - started):,.0f} records/s\n")


def _measure_lists(console: Service, seconds: float) -> None:
    print(f"first request: {_milliseconds(console, LISTS[0]):.0f} ms\n")
    times: dict[str, list[float]] = {name: [] for name in LISTS}
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for name in LISTS:
            times[name].append(_milliseconds(console, name))
            time.sleep(0.05)
    print("| list | first ms | median ms | p99 ms | max ms | after a change ms |\n|---|---|---|---|---|---|")
    for number, (name, (first, *later)) in enumerate(times.items()):
        assert console.ask("/api/v1/topics", {"name": f"new-{number}"})[0] == 201
        changed, p99 = _milliseconds(console, name), statistics.quantiles(later, n=100, method="inclusive")[-1]
        figures = (first, statistics.median(later), p99, max(later), changed)
        print(f"| `{name}` | {' | '.join(f'{figure:.0f}' for figure in figures)} |")


def _milliseconds(console: Service, name: str) -> float:
    started = time.perf_counter()
    status, content = console.ask(f"/api/v1/{name}")
    assert status == 200, content
    return (time.perf_counter() - started) * 1000


if __name__ == "__main__":
    sys.exit(main())
