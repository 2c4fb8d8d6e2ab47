"""The REST proxy's produce rate and memory: `python bench/rest.py` (batches of 100 records of 100 B, for 10 s).

Each connection sends a request of the v2 API, and waits for its response. The proxy is a process of its own, and the
broker has its default settings. The run fails unless the topic has exactly the records that were acknowledged.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

HERE = Path(__file__).resolve().parent
for place in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

from harness.clusters import make_node  # noqa: E402  # the path above comes first
from harness.services import serving  # noqa: E402  # the path above comes first
from ottla.client.sync import Admin  # noqa: E402  # the path above comes first

FORMATS = ("binary", "json")


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.add_argument("--formats", nargs="+", choices=FORMATS, default=FORMATS)
    parser.add_argument("--connections", type=int, default=8)
    parser.add_argument("--batch", type=int, default=100, help="records in a request")
    parser.add_argument("--size", type=int, default=100, help="bytes of a value")
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args(arguments)
    print(
        "| format | records/s | median response | proxy's CPU per record | proxy's peak memory |\n|---|---|---|---|---|"
    )
    with tempfile.TemporaryDirectory(prefix="ottla-rest-") as scratch:
        node = make_node(options.cluster, Path(scratch) / "node")
        node.start()
        try:
            with serving("rest", node.bootstrap, Path(scratch)) as proxy, Admin(node.bootstrap) as admin:
                for embedded in options.formats:
                    _measure(proxy.url, proxy.process.pid, admin, embedded, options)
        finally:
            node.stop()
    return 0


def _measure(url: str, pid: int, admin: Admin, embedded: str, options: argparse.Namespace) -> None:
    admin.create_topic(embedded, partitions=1)
    value = b64encode(os.urandom(options.size)).decode() if embedded == "binary" else {"v": "x" * (options.size - 8)}
    body = json.dumps({"records": [{"value": value}] * options.batch}).encode()
    warm_up = _send(url, embedded, body, time.perf_counter() + options.seconds / 10)
    used, started = _cpu_seconds(pid), time.perf_counter()
    with ThreadPoolExecutor(options.connections) as threads:
        runs = [
            threads.submit(_send, url, embedded, body, started + options.seconds) for _ in range(options.connections)
        ]
        times = [seconds for run in runs for seconds in run.result()]
    elapsed, used = time.perf_counter() - started, _cpu_seconds(pid) - used
    records = len(times) * options.batch
    (topic,) = admin.describe_topics([embedded])
    assert admin.offsets(topic)[0][1] == records + len(warm_up) * options.batch
    peak = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]
    cells = (f"{records / elapsed:,.0f}", f"{statistics.median(times) * 1000:.1f} ms", f"{used / records * 1e6:.1f} µs")
    print(f"| {embedded} | {' | '.join(cells)} | {int(peak) * 1024 / 1e6:.0f} MB |")


def _send(url: str, embedded: str, body: bytes, until: float) -> list[float]:
    """Return the seconds of each request."""
    headers = {"Content-Type": f"application/vnd.kafka.{embedded}.v2+json"}
    connection, times = HTTPConnection(url.removeprefix("http://")), []
    while (started := time.perf_counter()) < until:
        connection.request("POST", f"/topics/{embedded}", body, headers)
        response = connection.getresponse()
        content = response.read()
        assert response.status == 200, content
        times.append(time.perf_counter() - started)
    connection.close()
    return times


def _cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    sys.exit(main())
