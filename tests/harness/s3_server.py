"""An S3 server for tests: SeaweedFS on loopback, with its own directory and keys.

Its program `weed` is `OTTLA_WEED`, or is in `seaweedfs/bin` of the oracle cache, or is on the PATH. To install it:
`micromamba create -y -p .oracle/seaweedfs -c conda-forge seaweedfs=4.09`. Version 4.18 works too, but delays
its second write by 15 seconds.
"""

import json
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from harness.processes import end, free_port, spawn, wait_until
from oracle import cache

ACCESS_KEY: Final = "test-access-key"
SECRET_KEY: Final = "test-secret-key"
BUCKET: Final = "tests"
START_SECONDS: Final = 90


class S3Server:
    """A running server with the bucket `BUCKET`."""

    def __init__(self, url: str, pid: int) -> None:
        self.url = url
        self.pid = pid
        self.settings = {
            "store.url": url,
            "s3.bucket.name": BUCKET,
            "aws.access.key.id": ACCESS_KEY,
            "aws.secret.access.key": SECRET_KEY,
        }
        """For a connector."""

    def store(self, prefix: str | None = None) -> Any:
        """Return a client of the bucket that does not use Ottla's code."""
        from obstore.store import S3Store

        return S3Store(
            BUCKET,
            prefix=prefix,
            endpoint=self.url,
            access_key_id=ACCESS_KEY,
            secret_access_key=SECRET_KEY,
            client_options={"allow_http": True},
            retry_config={"max_retries": 0},
        )


class S3Directory:
    """The `topics.dir` of one test."""

    def __init__(self, server: S3Server, name: str) -> None:
        self.store = server.store(name)
        self.settings = server.settings | {"topics.dir": name}

    def sink(self, format_name: str, more: Mapping[str, object] | None = None) -> dict[str, str]:
        """Return the configuration of a sink for the topic `t`."""
        return self._config("S3SinkConnector", format_name, {"topics": "t", "flush.size": 3, **(more or {})})

    def source(self, format_name: str, more: Mapping[str, object] | None = None) -> dict[str, str]:
        """Return the configuration of a source that looks for new objects at each poll."""
        return self._config("source.S3SourceConnector", format_name, {"s3.poll.interval.ms": 0, **(more or {})})

    def objects(self) -> dict[str, bytes]:
        """Return all objects but the journals, sorted by name."""
        names = sorted(meta["path"] for meta in self.store.list().collect())
        return {name: bytes(self.store.get(name).bytes()) for name in names if not name.startswith("_ottla/")}

    def _config(self, connector: str, format_name: str, more: Mapping[str, object]) -> dict[str, str]:
        classes = {
            "connector.class": f"io.confluent.connect.s3.{connector}",
            "format.class": f"io.confluent.connect.s3.format.{format_name.lower()}.{format_name}Format",
        }
        return classes | self.settings | {name: str(value) for name, value in more.items()}


@contextmanager
def s3_server() -> Iterator[S3Server]:
    """Run a server. Skips the test if SeaweedFS or obstore is not installed."""
    exceptions = pytest.importorskip("obstore", reason="needs the objectstore extra").exceptions
    weed = os.environ.get("OTTLA_WEED") or shutil.which("weed", path=cache() / "seaweedfs/bin") or shutil.which("weed")
    if weed is None:
        pytest.skip("needs SeaweedFS: see tests/harness/s3_server.py")
    with tempfile.TemporaryDirectory(prefix="ottla-s3-") as name:
        directory, parts = Path(name), ("master", "volume", "filer", "s3")
        ports = {f"{part}.port{kind}": free_port() for part in parts for kind in ("", ".grpc")}
        process = spawn([weed, "server", *_options(directory, ports)], stderr=directory / "log", cwd=directory)
        server = S3Server(f"http://127.0.0.1:{ports['s3.port']}", process.pid)

        def is_writable() -> bool:
            assert process.poll() is None, (directory / "log").read_text()[-2000:]
            try:
                server.store().put("ready", b"x" * 4096)  # The first write creates the bucket.
            except exceptions.BaseError, OSError:
                return False
            return True

        try:
            wait_until(is_writable, seconds=START_SECONDS, what="SeaweedFS to serve", pause=0.1)
            yield server
        finally:
            end(process, signal.SIGKILL)
            for port in ports.values():
                for leftover in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):  # Their place is not configurable.
                    leftover.unlink()


def _options(directory: Path, ports: dict[str, int]) -> list[str]:
    credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "tests", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List", "Tagging"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    # By default it creates seven volumes at once, and waits for its cluster to settle before the second.
    (directory / "master.toml").write_text("[master.volume_growth]\ncopy_1 = 1\n")
    options = {
        **ports,
        "dir": directory,
        "ip": "127.0.0.1",
        "ip.bind": "127.0.0.1",
        "master.telemetry": "false",
        "master.peers": "none",
        "master.volumeSizeLimitMB": 256,
        "volume.max": 32,
        "volume.minFreeSpace": 0,
        "s3": "true",
        "s3.config": directory / "s3.json",
        "s3.port.iceberg": 0,
    }
    return [f"-{name}={value}" for name, value in options.items()]
