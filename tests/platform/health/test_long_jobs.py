"""A queue whose jobs take long is not stalled. Its slow and given-up jobs are named."""

import json
import re
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness.command import Ottla
from ottla.client import ShareRecord
from ottla.client.sync import ShareConsumer
from ottla.testing import KafkaBroker

from .scenarios import send, until


def test_a_job_within_a_raised_lock_duration_is_no_stall(tmp_path: Path) -> None:
    with KafkaBroker(config={"group.share.max.record.lock.duration.ms": "300000"}) as broker, ExitStack() as workers:
        bootstrap = broker.bootstrap_servers
        ottla = Ottla(bootstrap, tmp_path)
        # Each worker is busy with the job of one partition, while that of the other one waits.
        ottla("topic", "create", "jobs", "--partitions", "2")
        for partition in ("0", "1"):
            ottla("produce", "jobs", "--partition", partition, stdin=b"job\n")
        # The group with the long jobs begins first, so it has waited longer when the other one is reported.
        for group, lock_ms in (("patient", 300_000), ("hung", 30_000)):
            settings = ("share.auto.offset.reset=earliest", f"share.record.lock.duration.ms={lock_ms}")
            ottla("config", "set", "group", group, *settings)
            worker = ShareConsumer(
                bootstrap, group=group, topics=["jobs"], acknowledgement_mode="explicit", max_poll_records=1
            )
            until(partial(workers.enter_context(worker).get_many, seconds=0.1), "a delivery")
        stalls: list[str] = []

        def has_stall() -> bool:
            report = json.loads(ottla.run("cluster", "health", "--stalled-after", "1s", "-o", "json").stdout)
            stalls.extend(row["finding"] for row in report["checks"] if " is stalled" in row["finding"])
            return bool(stalls)

        until(has_stall, "a stall")
        assert [finding.partition(" is stalled")[0] for finding in stalls] == ["share group hung"]


def test_a_slow_job_and_a_rejected_one_are_named_with_a_command_that_prints_them(tmp_path: Path) -> None:
    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        send(broker.bootstrap_servers, "jobs", 3)
        ottla("config", "set", "group", "workers", "share.auto.offset.reset=earliest")
        with ShareConsumer(
            ottla.bootstrap, group="workers", topics=["jobs"], acknowledgement_mode="explicit"
        ) as worker:
            records: list[ShareRecord] = []
            until(lambda: records.extend(worker.get_many(seconds=0.1)) or len(records) == 3, "the deliveries")
            for record, outcome in zip(records, ("renew", "accept", "reject"), strict=True):
                worker.acknowledge(record, outcome)
            worker.commit()
            warnings: list[str] = []

            def has_both() -> bool:
                worker.acknowledge(records[0], "renew")
                report = json.loads(ottla.run("cluster", "health", "--stalled-after", "1s", "-o", "json").stdout)
                rows = [row for row in report["checks"] if "share group workers" in row["finding"]]
                assert {row["severity"] for row in rows} == {"warning"}
                warnings[:] = [row["finding"] for row in rows]
                return len(warnings) == 2

            until(has_both, "the warnings")
        commands = re.findall(r"`ottla (consume .*?)`", "".join(warnings))
        assert sorted(json.loads(ottla(*command.split()).stdout)["offset"] for command in commands) == [0, 2]
        assert "(rejected: 1): offset 2 of jobs-0 was given up" in ottla("group", "describe", "workers").stdout.decode()
