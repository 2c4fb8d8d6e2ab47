"""Keeps the offsets of a group from expiring while its owner exists but is not a member of it.

Kafka keeps offsets only while a member subscribes to their topic (KIP-211). Otherwise they are deleted
``offsets.retention.minutes`` after

- their commit, in a group that never had members and in a group of the consumer protocol (KIP-848). Committing them
  again renews them.
- the last member has left, in a classic group. No ordinary commit extends that, so these offsets are committed with a
  retention time of their own. It is the longest, because it would also apply after later members have left.

A renewal commits what it has just read, metadata included. It would undo a reset or a deletion between the two
steps, so the owner of a group waits for a renewal before it does either.
"""

import asyncio
import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import nullcontext
from typing import Final

from ottla.client import (
    Admin,
    ConfigResource,
    ErrorCode,
    GroupDescription,
    KafkaError,
    OffsetAndMetadata,
    TopicPartition,
)
from ottla.runtime.futures import coalesced
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe

log = get_logger(__name__)

RENEW_SECONDS: Final = 15.0
"""A quarter of the shortest retention that a broker can have, so it is right for any cluster."""
RENEW_SECONDS_MAX: Final = 300.0
"""Half the default ``offsets.retention.check.interval.ms``: a broker may be restarted with a shorter retention."""
TIMEOUT_SECONDS: Final = 10.0
"""For the renewal of one group. What was read longer ago is not committed."""
RETENTION_MS_MAX: Final = (2**31 - 1) * 60_000
"""The largest ``offsets.retention.minutes``."""
_RETENTION: Final = "offsets.retention.minutes"
_HAS_MEMBERS: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.REBALANCE_IN_PROGRESS)


async def keep_offsets(
    new_admin: Callable[[], Admin], groups: Callable[[], Collection[str]], renewing: asyncio.Lock | None = None
) -> None:
    """Renew offsets until cancelled. ``groups`` returns the groups that may have no members at the moment.

    ``renewing`` is held from the call of ``groups`` until their offsets are committed.
    """
    keeper = OffsetKeeper()
    while True:
        await asyncio.sleep(coalesced(RENEW_SECONDS))
        async with renewing or nullcontext():
            if keeper.is_due() and (names := groups()):
                await keeper.renew(new_admin, names)


class OffsetKeeper:
    """Renews offsets, as rarely as the brokers' retention allows: a renewal could overwrite a simultaneous reset."""

    def __init__(self) -> None:
        self._due_at = -math.inf
        self._may_read_retention = True
        self._failures: dict[str, str] = {}
        """Why the last renewal failed, by group."""

    def is_due(self) -> bool:
        """Return True if it is time for ``renew``. Ask at least every ``RENEW_SECONDS``."""
        return time.monotonic() >= self._due_at

    async def renew(
        self,
        new_admin: Callable[[], Admin],
        groups: Iterable[str],
        is_wanted: Callable[[TopicPartition], bool] = lambda _: True,
        without_secrets: Callable[[str], str] = str,
    ) -> None:
        """Renew the wanted offsets of those groups that have no members. A failure is logged, and is due again soon."""
        began = time.monotonic()
        names = list(groups)
        failures: dict[str, Exception] = {}
        seconds = RENEW_SECONDS
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS) as connecting, new_admin() as admin:
                connecting.reschedule(None)
                for group in names:
                    try:
                        await renew_offsets(admin, group, is_wanted)
                    except (OSError, KafkaError) as error:
                        failures[group] = error
                if not failures:
                    seconds = await self._interval_seconds(admin)
        except (OSError, KafkaError, ValueError) as error:
            failures = dict.fromkeys(names, error)
        self._due_at = began + seconds
        reasons = {group: without_secrets(describe(error)) for group, error in failures.items()}
        for group, reason in reasons.items() - self._failures.items():
            log_failed_renewal(group, reason)
        self._failures = reasons

    async def _interval_seconds(self, admin: Admin) -> float:
        """Return a quarter of the shortest retention of any broker, or of the shortest possible if it is unknown."""
        if not self._may_read_retention:
            return RENEW_SECONDS
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                cluster = await admin.describe_cluster()
                brokers = [ConfigResource("broker", str(broker.node_id)) for broker in cluster.brokers]
                described = await admin.describe_configs(brokers, names=[_RETENTION])
        except OSError, KafkaError:
            return RENEW_SECONDS
        seconds = RENEW_SECONDS_MAX
        for configs in described.values():
            if isinstance(configs, KafkaError):
                # Each denied request is a line in the broker's audit log.
                self._may_read_retention = configs.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED
                return RENEW_SECONDS
            minutes = next((config.value for config in configs if config.name == _RETENTION), None)
            if minutes is None or not minutes.isdecimal():
                return RENEW_SECONDS
            seconds = min(seconds, int(minutes) * RENEW_SECONDS)
        return seconds


async def renew_offsets(admin: Admin, group: str, is_wanted: Callable[[TopicPartition], bool]) -> None:
    """Commit a group's wanted offsets again, unless it has members. Raises ``KafkaError`` and ``OSError``."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        description = await describe_group(admin, group)
        if description is None or description.members:
            return
        offsets: dict[TopicPartition, OffsetAndMetadata] = {}
        unreadable: KafkaError | None = None
        for partition, found in (await admin.group_offsets(group, require_stable=True)).items():
            if not is_wanted(partition):
                continue
            if isinstance(found, KafkaError):
                unreadable = found
            else:
                offsets[partition] = found
        try:
            await commit_offsets(admin, group, offsets, retention_ms_for(description))
        except KafkaError as error:
            if error.code not in _HAS_MEMBERS:
                raise
        if unreadable is not None:
            raise unreadable


async def describe_group(admin: Admin, group: str) -> GroupDescription | None:
    """Return a group, or None if it does not exist. Raises ``KafkaError``."""
    description = (await admin.describe_groups([group]))[group]
    if not isinstance(description, KafkaError):
        return description
    if description.code is ErrorCode.GROUP_ID_NOT_FOUND:
        return None
    raise description


def retention_ms_for(group: GroupDescription | KafkaError | None) -> int | None:
    """Return the retention time with which to commit from outside a group; None if an ordinary commit will last."""
    if isinstance(group, GroupDescription) and group.type == "classic" and group.protocol_type:
        return RETENTION_MS_MAX
    return None


async def commit_offsets(
    admin: Admin, group: str, offsets: Mapping[TopicPartition, OffsetAndMetadata], retention_ms: int | None
) -> None:
    """Commit offsets from outside a group. Raises ``KafkaError`` if any is refused."""
    if not offsets:
        return
    for error in (await admin.alter_group_offsets(group, offsets, retention_ms=retention_ms)).values():
        if error is not None:
            raise error


def log_failed_renewal(group: str, reason: str) -> None:
    """Warn that a group's offsets were not renewed."""
    log.warning(
        "cannot renew a group's offsets: they expire after offsets.retention.minutes", group=group, reason=reason
    )
