"""Runs an ordinary history through `ottla start`, with all connectors at work at once, in real time.

A kill of the task is `kill -9` of the whole platform. The workers' clocks cannot be set, so the verdict waits until the
copies are equal.
"""

import itertools
import json
import signal
import time
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from harness.clusters import ottla_command
from harness.histories.capture import captured_tables, converters, second_source_config, source_config
from harness.histories.comparison import difference
from harness.histories.databases import Database, new_database
from harness.histories.history import History, Step
from harness.histories.outcome import CounterexampleError
from harness.histories.servers import Servers
from harness.histories.steps.table_ddl import KEYLESS_PREFIX
from harness.histories.targets import Target, TargetName, empty_target, suitable
from harness.processes import end, first_line, free_port, spawn, wait_until

HANG_SECONDS = 150.0
SOURCE = "main"


class Platform:
    """`ottla start` with the registry and Connect, at addresses that survive a restart."""

    def __init__(self, home: Path) -> None:
        self._home = home
        registry_port = free_port()
        connect_port = free_port()
        self.registry_url = f"http://127.0.0.1:{registry_port}"
        self._connect_url = f"http://127.0.0.1:{connect_port}"
        services = f"registry:{registry_port},connect:{connect_port}"
        self._options = ["--port", str(free_port()), "--data", str(home / "data"), "--services", services]
        self._start()

    def kill_and_restart(self) -> None:
        end(self._process, signal.SIGKILL)
        self._start()

    def close(self) -> None:
        end(self._process)

    def request(self, method: str, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(self._connect_url + path, data, {"Content-Type": "application/json"}, method=method)
        with urlopen(request, timeout=HANG_SECONDS) as response:
            return json.loads(response.read() or "null")

    def _start(self) -> None:
        command = [*ottla_command(), "start", *self._options]
        self._process = spawn(command, stderr=self._home / "log", cwd=self._home.parent)
        for _ in ("bootstrap", "registry", "connect"):
            assert first_line(self._process, seconds=HANG_SECONDS).startswith("ready ")


def run_deployed(history: History, servers: Servers, targets: Collection[TargetName], home: Path) -> None:
    """Raises `CounterexampleError`, or the driver's error for a statement of the application."""
    assert history.is_ordinary
    with ExitStack() as stack:
        database = stack.enter_context(closing(new_database(servers.database(history.release))))
        names = suitable(targets, history.setup)
        opened = {name: stack.enter_context(empty_target(name, history, servers)) for name in names}
        platform = stack.enter_context(closing(Platform(home)))
        deployment = _Deployment(history, database, platform, opened)
        for step in history.steps:
            deployment.perform(step)
        deployment.wait_until_equal()


class _Deployment:
    def __init__(
        self, history: History, database: Database, platform: Platform, targets: dict[TargetName, Target]
    ) -> None:
        self._setup = history.setup
        self._database = database
        self._platform = platform
        self._targets = targets
        self._converters = converters(platform.registry_url if history.setup.format == "avro" else None)
        self._markers = itertools.count(1)
        self._is_created = False
        self._is_running = False
        database.prepare(history.setup)

    def perform(self, step: Step) -> None:
        match step.action:
            case "sql":
                self._database.sql(*step.statements)
            case "sql in the second session":
                self._database.sql_in_second_session(*step.statements)
            case "start the connector":
                self._start()
            case "stop the connector":
                self._platform.request("PUT", f"/connectors/{SOURCE}/stop")
                self._is_running = False
            case "catch up" if self._is_running and not self._database.has_open_transaction:
                self._catch_up()
            case "kill the task":
                self._platform.kill_and_restart()
            case "kill the database":
                self._database.restart()
            case "start a second connector":
                self._create(second_source_config(self._setup, self._database, "second"))

    def wait_until_equal(self) -> None:
        if self._database.has_open_transaction:
            self._database.sql_in_second_session("COMMIT")
        self._start()
        self._catch_up()
        deadline = time.monotonic() + HANG_SECONDS
        while (found := self._first_difference()) is not None:
            if time.monotonic() > deadline:
                raise CounterexampleError("a target differs", f"{found}; {self._statuses()}")
            time.sleep(0.2)

    def _start(self) -> None:
        self._is_running = True
        if self._is_created:
            self._platform.request("PUT", f"/connectors/{SOURCE}/resume")
            return
        self._is_created = True
        partitions = {"topic.creation.default.partitions": str(self._setup.partitions)}
        self._create(source_config(self._setup, self._database, SOURCE) | partitions)
        subscription = {
            "topics.regex": rf"{SOURCE}\.\w+\.(?!{KEYLESS_PREFIX})\w+",
            "consumer.override.metadata.max.age.ms": "500",
        }
        for name, target in self._targets.items():
            self._create({**target.config, **subscription, "name": name})

    def _create(self, config: dict[str, str]) -> None:
        self._platform.request("PUT", f"/connectors/{config['name']}/config", config | self._converters)

    def _catch_up(self) -> None:
        """Wait until a new marker row is in the first target."""
        marker = next(self._markers)
        self._database.sql(f"INSERT INTO marker VALUES ({marker})")
        target = next(iter(self._targets.values()))
        try:
            wait_until(
                lambda: any(row["id"] == marker for row in target.rows("marker")),
                seconds=HANG_SECONDS,
                what="a marker",
                pause=0.1,
            )
        except TimeoutError as error:
            raise CounterexampleError("the pipeline is stalled", self._statuses()) from error

    def _first_difference(self) -> str | None:
        topics = self._platform.request("GET", f"/connectors/{SOURCE}/topics")[SOURCE]["topics"]
        for table in captured_tables(self._setup, self._database, [topic.rpartition(".")[2] for topic in topics]):
            for name, target in self._targets.items():
                if not table.name.startswith(KEYLESS_PREFIX) and (found := difference(table, target.rows(table.name))):
                    return f"the {name} target {found.kind}: {found.details}"
        return None

    def _statuses(self) -> str:
        connectors = self._platform.request("GET", "/connectors?expand=status")
        return str({name: connector["status"]["tasks"] for name, connector in connectors.items()})
