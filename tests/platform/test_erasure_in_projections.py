"""What streams, SQL and a sink keep of an erased key, what they report, and that the advised steps remove it."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from shutil import rmtree

import pytest

from harness.command import Ottla
from harness.erasures import SHORT_DEADLINE, files_with, wait_erased
from harness.jobs import SETTINGS, add_sink
from harness.key_histories import INDEXED, SECONDS, scan
from harness.processes import wait_until
from harness.started import ask, started
from ottla.client.sync import Admin, Producer

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

PERSON = b"ann@example.org"
APPLICATION = """
import sys
from ottla.formats import JSON
from ottla.streams import App

app = App("view", sys.argv[1], state_dir=sys.argv[2])
events = app.stream("events", key=str, value=dict)
events.to_table(name="latest").to_stream().to("latest")
events.group_by_key().count(name="counts").to_stream().to("counts")
kinds = events.group_by(lambda event: event["v"], key=str, name="kinds")
kinds.count(name="by-kind").to_stream().to("kinds", value=JSON)
app.run()
"""
BY_KIND = "TABLE by_kind AS SELECT v, COUNT(*) AS n FROM events GROUP BY v;"
QUERIES = f"""
SET 'auto.offset.reset'='earliest';
CREATE STREAM events (id STRING KEY, v STRING) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');
CREATE TABLE totals WITH (KAFKA_TOPIC='totals') AS SELECT id, COUNT(*) AS n FROM events GROUP BY id;
CREATE {BY_KIND}
"""
WARNING = "its result still includes the records of 1 erased key"
VIEWS = ("latest", "counts", "totals")


def test_a_result_forgets_the_key_or_says_that_it_has_not(tmp_path: Path) -> None:  # noqa: PLR0915 - one story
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

        def latest(topic: str, key: bytes) -> bytes | None:
            rows = scan(bootstrap, topic).get(key)
            return None if rows is None else rows[-1].value

        def project(key: bytes, count: bytes) -> None:
            """Send an event, and run the application until all views have it."""
            ottla("topic", "create", "latest", "counts", "kinds", "--if-not-exists")
            producer.send("events", b'{"v": "a"}', key=key)
            with subprocess.Popen([sys.executable, tmp_path / "view.py", bootstrap, root / "state"]) as application:
                try:
                    wait_until(lambda: all(latest(view, key) for view in VIEWS), seconds=SECONDS, what="the views")
                    wait_until(lambda: latest("kinds", b"a") == count, seconds=SECONDS, what="the count")
                finally:
                    application.terminate()

        def warned() -> set[str]:
            """Return the kinds of the jobs about whose results the health check warns."""
            rows = ask(f"{urls['console']}/api/v1/health")["checks"]
            assert PERSON.decode() not in str(rows)
            return {row["finding"].split()[0] for row in rows if WARNING in row["finding"]}

        def old_readers() -> list[str]:
            rows = ask(f"{urls['console']}/api/v1/health")["checks"]
            return [f"{row['finding']}; {row['fix']}" for row in rows if "still read" in row["finding"]]

        def replaced_queries() -> list[str]:
            queries = ask(f"{urls['sql']}/ksql", {"ksql": "SHOW QUERIES;"})[0]["queries"]
            return [query["id"] for query in queries if query.get("recomputation") == "REPLACED"]

        admin.create_topic("events", partitions=1, config=INDEXED)
        ask(f"{urls['sql']}/ksql", {"ksql": QUERIES})
        add_sink(urls["connect"], "copy", "events", tmp_path)
        project(PERSON, b"1")
        wait_until(lambda: admin.group_offsets("connect-copy"), seconds=SECONDS, what="the sink's commit")
        wait_until(lambda: latest("BY_KIND", b"a"), seconds=SECONDS, what="the query")
        said = ottla("topic", "erase", "events", "--key", PERSON.decode(), "--yes").stderr.decode()
        assert re.search(r"derived from events.*: BY_KIND, .*totals\.", said), said
        assert re.search(r"may have copied .*: connect-copy\b", said), said
        project(b"bob", b"2")
        assert [latest(view, PERSON) for view in VIEWS] == [None, None, None]
        wait_until(lambda: warned() == {"application", "query", "connector"}, seconds=SECONDS, what="the warnings")
        assert WARNING in str(ask(f"{urls['sql']}/ksql", {"ksql": "SHOW QUERIES;"}))
        (task,) = ask(f"{urls['connect']}/connectors/copy/status")["tasks"]
        assert (task["state"], "left the data of 1 erased key" in task["trace"]) == ("RUNNING", True)

        ottla("topic", "alter", "events", "-c", *(f"{name}={value}" for name, value in SHORT_DEADLINE.items()))
        wait_erased(admin, "events")
        ottla("streams", "reset", "view", "--force", "--yes")
        ottla("topic", "delete", "latest", "counts", "kinds", "--yes")
        rmtree(root / "state")
        add_sink(urls["connect"], "report", "BY_KIND", tmp_path)
        add_sink(urls["connect"], "selection", "", tmp_path, topics_regex="BY_[A-Z]+")
        ask(f"{urls['sql']}/ksql", {"ksql": f"RECOMPUTE {BY_KIND}"})
        ask(f"{urls['sql']}/ksql", {"ksql": "DROP TABLE totals DELETE TOPIC;"})
        ask(f"{urls['sql']}/ksql", {"ksql": "SET 'auto.offset.reset'='earliest';" + QUERIES.splitlines()[3]})
        project(b"carl", b"2")
        wait_until(replaced_queries, seconds=SECONDS, what="the switch")
        ask(f"{urls['sql']}/ksql", {"ksql": f"TERMINATE {replaced_queries()[0]};"})
        wait_until(old_readers, seconds=SECONDS, what="the warning of the sink")
        readers = "connect-report, connect-selection"
        assert f"BY_KIND, which these groups still read: {readers}; move them to BY_KIND_v2" in old_readers()[0]
        ottla("connect", "delete", "selection", "--url", urls["connect"], "--yes")
        config = ask(f"{urls['connect']}/connectors/report/config") | {"topics": "BY_KIND_v2"}
        ask(f"{urls['connect']}/connectors/report/config", config, method="PUT")
        wait_until(lambda: not old_readers(), seconds=SECONDS, what="the end of that warning")
        ottla("topic", "delete", "BY_KIND", "--yes")
        wait_until(lambda: warned() == {"connector"}, seconds=SECONDS, what="the end of the warnings")
        wait_until(lambda: latest("BY_KIND_v2", b"a") == b'{"N":2}', seconds=SECONDS, what="the new count")
        wait_until(lambda: not files_with(root, [PERSON]), seconds=SECONDS, what="the removal of the files", pause=1)
