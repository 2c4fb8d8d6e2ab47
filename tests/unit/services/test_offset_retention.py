"""What a renewal commits, and when the next one is due. tests/platform/test_offset_retention.py has real expiry."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from ottla.client import Admin, ErrorCode, GroupDescription, KafkaError, OffsetAndMetadata, TopicPartition
from ottla.client._admin.groups import alter_group_offsets
from ottla.services import offset_retention
from ottla.services.offset_retention import RETENTION_MS_MAX, OffsetKeeper

A = TopicPartition("orders", 0)
B = TopicPartition("orders", 1)
STORED = {A: OffsetAndMetadata(5, "a checkpoint", 2), B: OffsetAndMetadata(7)}
DENIED = KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "denied")


def group(**changes: Any) -> GroupDescription:
    fields = {"group_id": "g", "type": "classic", "state": "Empty", "assignor": "", "coordinator": 1, "members": ()}
    return GroupDescription(**fields | changes)


def admin_of(description: GroupDescription | KafkaError, retentions: tuple[str | KafkaError | None, ...] = ()) -> Mock:
    """Return the admin client of a cluster with one group, whose brokers have these retentions."""
    admin = AsyncMock(Admin)
    admin.__aenter__.return_value = admin
    admin.__aexit__.return_value = None
    admin.describe_groups.return_value = {"g": description}
    admin.group_offsets.return_value = STORED
    admin.alter_group_offsets.return_value = {}
    admin.describe_cluster.return_value = Mock(brokers=[Mock(node_id=node) for node in range(len(retentions))])
    described = {}
    for node, minutes in enumerate(retentions):
        config = Mock(value=minutes)
        config.name = "offsets.retention.minutes"
        described[node] = minutes if isinstance(minutes, KafkaError) else [config]
    admin.describe_configs.return_value = described
    return admin


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monotonic = Mock(return_value=0.0)
    monkeypatch.setattr(offset_retention, "time", Mock(monotonic=monotonic))
    return monotonic


@pytest.mark.parametrize(
    ("description", "retention_ms"),
    [(group(), None), (group(type="consumer"), None), (group(protocol_type="consumer"), RETENTION_MS_MAX)],
)
def test_wanted_offsets_are_committed_as_they_are(description: GroupDescription, retention_ms: int | None) -> None:
    admin = admin_of(description)
    asyncio.run(OffsetKeeper().renew(lambda: admin, ["g"], lambda partition: partition == A))
    admin.alter_group_offsets.assert_awaited_once_with("g", {A: STORED[A]}, retention_ms=retention_ms)


@pytest.mark.parametrize("description", [group(members=(Mock(),)), KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, "")])
def test_groups_with_members_and_deleted_groups_are_left_alone(description: GroupDescription | KafkaError) -> None:
    admin = admin_of(description)
    asyncio.run(OffsetKeeper().renew(lambda: admin, ["g"]))
    admin.alter_group_offsets.assert_not_called()


@pytest.mark.parametrize(
    ("retentions", "seconds"),
    [
        (("1",), 15),
        (("10080", "4"), 60),
        (("10080",), 300),
        (("10080", DENIED), 15),
        (("10080", KafkaError(ErrorCode.REQUEST_TIMED_OUT, "")), 15),
        ((None,), 15),
        (("a week",), 15),
    ],
)
def test_the_interval_suits_the_shortest_retention(clock: Mock, retentions: tuple[Any, ...], seconds: int) -> None:
    keeper = OffsetKeeper()
    assert keeper.is_due()
    asyncio.run(keeper.renew(lambda: admin_of(group(), retentions), ["g"]))
    clock.return_value = seconds - 0.1
    assert not keeper.is_due()
    clock.return_value = seconds
    assert keeper.is_due()


def test_a_denied_retention_is_not_asked_for_again() -> None:
    admin = admin_of(group(), (DENIED,))
    keeper = OffsetKeeper()
    for _ in range(2):
        asyncio.run(keeper.renew(lambda: admin, ["g"]))
    assert (admin.describe_configs.await_count, admin.alter_group_offsets.await_count) == (1, 2)


@pytest.mark.parametrize("failing", ["__aenter__", "describe_groups", "group_offsets", "alter_group_offsets"])
@pytest.mark.parametrize("error", [ConnectionError("down"), TimeoutError(), DENIED])
def test_a_failure_is_logged_once_and_retried_soon(
    clock: Mock, monkeypatch: pytest.MonkeyPatch, failing: str, error: Exception
) -> None:
    log = Mock()
    monkeypatch.setattr(offset_retention, "log", log)
    admin = admin_of(group(), ("10080",))
    getattr(admin, failing).side_effect = error
    keeper = OffsetKeeper()
    for _ in range(2):
        asyncio.run(keeper.renew(lambda: admin, ["g"]))
    clock.return_value = 15
    assert keeper.is_due()
    log.warning.assert_called_once()


@pytest.mark.parametrize("retention_ms", [0, -1, 2**63 - 1])
def test_an_impossible_retention_time_is_refused(retention_ms: int) -> None:
    with pytest.raises(ValueError, match="retention_ms must be positive"):
        asyncio.run(alter_group_offsets(Mock(), "g", {A: 1}, retention_ms))
