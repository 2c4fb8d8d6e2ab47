"""Shared by all suites: the import path of the harness, the command line options, the cluster under test."""

from __future__ import annotations

import asyncio
import inspect
import os
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parent
for place in (TESTS, TESTS.parent / "tools"):
    if str(place) not in sys.path:
        sys.path.insert(0, str(place))

import oracle  # noqa: E402  # the path above comes first
from harness import clusters, names  # noqa: E402  # the path above comes first

pytest_plugins = [
    "harness.selection",  # Other plugins import it, and pytest has to load it before they do.
    "harness.default_ports",
    "harness.garbage_collector",
    "harness.seeds",
    "harness.quick_run",
    "harness.shards",
    "harness.recordings",
    "harness.timing",
]

# Shorter intervals for tests. By default, members get a new assignment with a heartbeat every 5 s, and transactions
# that have timed out are aborted every 10 s.
QUICK = {
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    # Many tests write timestamps of 1970, whose records a check would delete in the middle of a test.
    "log.retention.check.interval.ms": "86400000",
}


def pytest_configure() -> None:
    """Restore the handler of SIGINT, and remove the variables that would configure every `ottla start`.

    A shell starts background jobs with SIGINT ignored, and the child processes that tests interrupt would inherit that.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    for name in list(os.environ):
        if name.startswith("KAFKA_") or name in ("CLUSTER_ID", "OTTLA_CONTAINER", "OTTLA_LOG_LEVEL", "OTTLA_SERVICES"):
            del os.environ[name]


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a test that is an ``async def`` on an event loop of its own; leave all others to pytest."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    fixtures = inspect.signature(pyfuncitem.obj).parameters
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in fixtures}))
    return True


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Return the number of test processes for `-n auto`, the default: more than cores, because tests mostly wait.

    Tests that are named file by file run in this process, and so do tests that write to the sources or the terminal.
    """
    alone = config.getoption("capture") == "no" or config.getoption("--rewrite")
    if alone or not any(Path(argument).is_dir() for argument in config.args):
        return 0
    return min(4, 1 + (os.cpu_count() or 1))


def pytest_addoption(parser: pytest.Parser) -> None:
    """The options of all suites."""
    group = parser.getgroup("ottla tests")
    group.addoption("--rewrite", action="store_true", help="scenario files and recordings take over the answers")
    group.addoption("--client-seconds", type=float, default=8.0, help="client suite: how long a network stays broken")
    group.addoption("--chaos-rounds", type=int, default=3, help="chaos suite: kills of each run that counts them")
    group.addoption("--chaos-seconds", type=float, default=6.0, help="chaos suite: length of each run that has one")
    group.addoption("--chaos-images", type=int, default=8, help="chaos suite: power cuts of a whole node to look at")
    group.addoption("--chaos-records", type=int, default=4000, help="chaos suite: how much is copied exactly once")
    group.addoption("--chaos-seed", type=int, help="chaos suite: the seed of every test, instead of OTTLA_SEED")


@pytest.fixture(scope="session", autouse=True)
def state_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Keep the state of standalone SQL servers out of the user's home directory."""
    home = tmp_path_factory.mktemp("state")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(home))
        yield home


@pytest.fixture(scope="session")
def rewrite(request: pytest.FixtureRequest) -> bool:
    """True if scenario files are rewritten instead of compared."""
    return bool(request.config.getoption("--rewrite"))


@pytest.fixture(scope="session")
def cluster_kind(request: pytest.FixtureRequest) -> str:
    """`ottla` or `apache`. Skips the test if Apache Kafka is requested and cannot run here."""
    kind = str(request.config.getoption("--cluster"))
    if kind == "apache":
        _require_oracle()
    return kind


@pytest.fixture(scope="session")
def apache_kafka() -> Path:
    """The directory of Apache Kafka's jars, or a skip with the reason."""
    return _require_oracle()


@pytest.fixture(scope="session")
def cluster(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[clusters.Cluster]:
    """One running node for the whole session of each worker. Every test uses its own topics and groups."""
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("cluster") / "data", config=QUICK)
    node.start()
    try:
        yield node
    finally:
        if node.running():
            node.stop()


@pytest.fixture
def unique() -> Callable[[str], str]:
    """A function that returns a name which no other test of any suite uses."""
    return names.unique


def _require_oracle() -> Path:
    try:
        oracle.require_java()
        # Tests never download the jars; only `python tools/oracle.py` does.
        return oracle.libraries(fetch=False)
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))
