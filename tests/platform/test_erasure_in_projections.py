"""What streams and SQL keep of an erased key, and that the steps of docs/clients/erasure.md remove it."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from shutil import rmtree

import pytest

from harness.command import Ottla
from harness.erasures import SHORT_DEADLINE, files_with, wait_erased
from harness.jobs import SETTINGS
from harness.key_histories import INDEXED, SECONDS, scan
from harness.processes import wait_until
from harness.started import ask, started
from ottla.client.sync import Admin, Producer

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

PERSON = b"ann@example.org"
APPLICATION = """
import sys
from ottla.streams import App

app = App("view", sys.argv[1], state_dir=sys.argv[2])
events = app.stream("events", key=str, value=str)
events.to_table(name="latest").to_stream().to("latest")
events.group_by_key().count(name="counts").to_stream().to("counts")
app.run()
"""
SOURCE = "CREATE STREAM events (id STRING KEY, v STRING) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');"
TOTALS = """
SET 'auto.offset.reset'='earliest';
CREATE TABLE totals WITH (KAFKA_TOPIC='totals') AS SELECT id, COUNT(*) AS n FROM events GROUP BY id;
"""


def test_aggregates_keep_the_key_until_they_are_computed_again(tmp_path: Path) -> None:
    root = tmp_path / "disk"
    root.mkdir()
    (tmp_path / "view.py").write_text(APPLICATION)
    options = (*SETTINGS, "-clog.segment.delete.delay.ms=0", "--services", "all")
    with (
        started(root, *options) as (_, urls),
        Admin(urls["bootstrap"]) as admin,
        Producer(urls["bootstrap"]) as producer,
    ):
        bootstrap = urls["bootstrap"]
        ottla = Ottla(bootstrap, tmp_path)

        def has_key(topic: str, key: bytes) -> bool:
            rows = scan(bootstrap, topic).get(key)
            return rows is not None and rows[-1].value is not None

        def project(key: bytes) -> None:
            """Send an event, and run the application until all views have it."""
            ottla("topic", "create", "latest", "counts", "--if-not-exists")
            producer.send("events", b'{"v": "a"}', key=key)
            with subprocess.Popen([sys.executable, tmp_path / "view.py", bootstrap, root / "state"]) as application:
                try:
                    views = ("latest", "counts", "totals")
                    wait_until(lambda: all(has_key(view, key) for view in views), seconds=SECONDS, what="the views")
                finally:
                    application.terminate()

        admin.create_topic("events", partitions=1, config=INDEXED)
        ask(f"{urls['sql']}/ksql", {"ksql": SOURCE + TOTALS})
        project(PERSON)
        admin.erase_key("events", PERSON)
        project(b"bob")
        assert [has_key(view, PERSON) for view in ("latest", "counts", "totals")] == [False, True, True]

        ottla("topic", "alter", "events", "-c", *(f"{name}={value}" for name, value in SHORT_DEADLINE.items()))
        wait_erased(admin, "events")
        ottla("streams", "reset", "view", "--force", "--yes")
        ottla("topic", "delete", "latest", "counts", "--yes")
        rmtree(root / "state")
        ask(f"{urls['sql']}/ksql", {"ksql": "DROP TABLE totals DELETE TOPIC;"})
        ask(f"{urls['sql']}/ksql", {"ksql": TOTALS})
        project(b"carl")
        assert all(has_key(view, b"bob") for view in ("latest", "counts", "totals"))
        wait_until(lambda: not files_with(root, [PERSON]), seconds=SECONDS, what="the removal of the files", pause=1)
