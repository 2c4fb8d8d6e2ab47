"""Where the group of `ottla work` starts. Covers: cli/work/runner."""

import pytest

from ottla.cli.work.runner import OFFSET_RESET, WorkOptions, prepare_group
from ottla.client import Admin, ConfigResource, TopicPartition
from ottla.testing import KafkaBroker


@pytest.mark.slow
async def test_only_a_group_without_a_start_of_its_own_starts_at_the_earliest_job() -> None:
    async def start_of(admin: Admin, group: str, config: dict[str, str] | None = None) -> str | None:
        options = WorkOptions(topics=("jobs",), group=group, group_config=config or {}, processes=None, run={})
        return (await prepare_group(admin, options)).get(OFFSET_RESET)

    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as broker:
        async with Admin.from_config(broker.client_config) as admin:
            await admin.create_topic("jobs")
            await admin.alter_configs({ConfigResource("group", "configured"): {OFFSET_RESET: "latest"}})
            await admin.alter_share_group_offsets("started", {TopicPartition("jobs", 0): 0})
            assert await start_of(admin, "new") == "earliest"
            assert await start_of(admin, "new", {OFFSET_RESET: "latest"}) == "latest"
            assert await start_of(admin, "configured") is None
            assert await start_of(admin, "started") is None
        login = broker.user("ann")
        broker.allow("ann", "read", "topic:jobs")
        broker.allow("ann", "read", "group:restricted")
        async with Admin.from_config(login) as admin:
            assert await start_of(admin, "restricted") is None
