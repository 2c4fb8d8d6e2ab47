"""A health check says so if it may not read when the delayed records of a topic are due."""

import json
from pathlib import Path

from harness.command import Ottla
from ottla.testing import KafkaBroker

AUTHORIZING = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def test_delayed_records_that_the_user_may_not_read_are_not_reported_as_ok(tmp_path: Path) -> None:
    with KafkaBroker(config=AUTHORIZING) as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        ottla("topic", "create", "jobs")
        ottla("produce", "jobs", "--delay", "1ms", stdin=b"job\n")
        ottla("acl", "allow", "ANONYMOUS", "describe", "topic:_ottla_delayed_jobs")
        rows = json.loads(ottla.run("cluster", "health", "-o", "json").stdout)["checks"]
    ((severity, finding),) = [(row["severity"], row["finding"]) for row in rows if row["check"] == "delayed jobs"]
    assert severity == "warning"
    assert finding.endswith("not checked: the user may not read the topic _ottla_delayed_jobs")
