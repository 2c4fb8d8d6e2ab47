"""Server-side regular expressions: they are matched with the topics of the cluster, apart from the heartbeats.

A heartbeat contains only the expression. Matching runs on a deadline of its own, in slices, so that other commands are
handled in between. The result is written as records, and the group gets a new epoch if it changed. Limits: the size of
an expression (see ``re2``), one resolution of a group at a time and at most one in ten seconds, ``STEPS_A_SLICE`` steps
of the matcher in one slice.

As in Apache Kafka, the result contains only the topics that the client whose heartbeat started the matching may
describe. A changed ACL takes effect with the next refresh.
"""

from collections.abc import Callable, Generator, Iterable
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.groups.classic.rebalance import DeadlineKey, Purpose
from ottla.groups.consumer.context import ConsumerContext
from ottla.groups.consumer.group import ConsumerGroup
from ottla.groups.consumer.records import (
    ConsumerGroupMetadata,
    ConsumerGroupRegularExpression,
    GroupEpoch,
    ResolvedRegex,
    ascending_names,
)
from ottla.groups.consumer.topics import group_hash
from ottla.groups.group import Step
from ottla.re2 import InvalidRegex, Matcher, compile_regex, select
from ottla.wire.errors import ErrorCode, KafkaError

STEPS_A_SLICE: Final = 50_000
SLICE_DISTANCE_MS: Final = 1
REFRESH_DISTANCE_MS: Final = 10_000
"""Least time between two resolutions of one group's expressions, even if topics change more often."""


class RegexUpdate(NamedTuple):
    """The change of a member's expression by a heartbeat. ``is_resolved``: the topics of the new one are known."""

    has_changed: bool
    is_resolved: bool


_UNCHANGED: Final = RegexUpdate(has_changed=False, is_resolved=False)


class _Resolution(Struct):
    """The expressions of one group while they are matched: the remaining steps and the topics found so far."""

    version: int
    started_ms: int
    steps: Generator[int]
    found: dict[str, list[str]]
    may_describe: Callable[[str], bool] | None


class RegexResolution:
    """The regular expressions of all groups of a shard."""

    __slots__ = ("_context", "_running")

    def __init__(self, context: ConsumerContext) -> None:
        self._context = context
        self._running: dict[str, _Resolution] = {}

    def update(self, group: ConsumerGroup, old: str, new: str, step: Step) -> RegexUpdate:
        """Change a member's expression from ``old`` to ``new`` (empty is none), and start matching if it is due.

        Raises INVALID_REGULAR_EXPRESSION.
        """
        result = _UNCHANGED
        is_unknown = False
        if old != new:
            if old and group.subscriptions.members_with(old) == 1:
                step.write(ConsumerGroupRegularExpression(group.group_id, old, None))
            if new and not group.subscriptions.members_with(new):
                _check(new)
                is_unknown = True
            result = RegexUpdate(has_changed=True, is_resolved=not new or new in group.resolved)
        if step.heartbeat is not None and (is_unknown or group.subscriptions.has_regexes):
            wanted = self._due(group, old, new, step.now_ms, is_unknown=is_unknown)
            if wanted:
                self._start(group, wanted, step.now_ms, step.heartbeat.may_describe)
        return result

    def _due(self, group: ConsumerGroup, old: str, new: str, now_ms: int, *, is_unknown: bool) -> tuple[str, ...]:
        """Return the expressions to match now."""
        if group.group_id in self._running:
            return ()
        last = next(iter(group.resolved.values()), None)
        if last is not None and now_ms <= last.timestamp_ms + REFRESH_DISTANCE_MS:
            return ()
        wanted = _after(group, old, new)
        interval_ms = self._context.consumer.regex_refresh_interval_ms
        is_due = (
            is_unknown
            or len(wanted) != len(group.resolved)
            or last is None
            or last.version < self._context.topics.last_creation
            or now_ms > last.timestamp_ms + interval_ms
        )
        return wanted if is_due else ()

    def _start(
        self, group: ConsumerGroup, regexes: Iterable[str], now_ms: int, may_describe: Callable[[str], bool] | None
    ) -> None:
        topics = self._context.topics
        found: dict[str, list[str]] = {regex: [] for regex in regexes}
        matchers = [(matcher, matches) for regex, matches in found.items() if (matcher := _matcher(regex)) is not None]
        self._running[group.group_id] = _Resolution(
            version=topics.version,
            started_ms=now_ms,
            steps=select(matchers, tuple(topics.names())),
            found=found,
            may_describe=may_describe,
        )
        self._context.deadlines.schedule(DeadlineKey(Purpose.CONSUMER_REGEX, group.group_id), now_ms)

    def on_deadline(self, group: ConsumerGroup | None, group_id: str, step: Step) -> None:
        """Match the next slice of topics. After the last slice, write the result."""
        running = self._running.get(group_id)
        if running is None or group is None:
            self.forget(group_id)
            return
        left = STEPS_A_SLICE
        for steps in running.steps:
            left -= steps
            if left <= 0:
                key = DeadlineKey(Purpose.CONSUMER_REGEX, group_id)
                self._context.deadlines.schedule(key, step.now_ms + SLICE_DISTANCE_MS)
                return
        del self._running[group_id]
        self._finish(group, running, step)

    def _finish(self, group: ConsumerGroup, running: _Resolution, step: Step) -> None:
        subscriptions = group.subscriptions.copy()
        must_bump = False
        for regex, found in running.found.items():
            if not group.subscriptions.members_with(regex):
                continue
            topics = ascending_names(filter(running.may_describe, found))
            known = group.resolved.get(regex, ResolvedRegex()).topics
            if topics != known:
                must_bump = True
                subscriptions.remove_matches(known)
                subscriptions.add_matches(topics)
            resolved = ResolvedRegex(topics=topics, version=running.version, timestamp_ms=running.started_ms)
            step.write(ConsumerGroupRegularExpression(group.group_id, regex, resolved))
        metadata_hash = group_hash(self._context.topics, subscriptions.topics())
        if must_bump or metadata_hash != group.metadata_hash:
            epoch = GroupEpoch(epoch=group.epoch + 1, metadata_hash=metadata_hash)
            step.write(ConsumerGroupMetadata(group.group_id, epoch))

    def forget(self, group_id: str) -> None:
        """Stop matching for a deleted group."""
        self._running.pop(group_id, None)
        self._context.cancel(Purpose.CONSUMER_REGEX, group_id)


def _after(group: ConsumerGroup, old: str, new: str) -> tuple[str, ...]:
    """Return the group's expressions after a member's change from ``old`` to ``new``."""
    if old == new:
        return group.subscriptions.regexes
    kept = [regex for regex in group.subscriptions.regexes if regex != old or group.subscriptions.members_with(old) > 1]
    return tuple(dict.fromkeys((*kept, new))) if new else tuple(kept)


def _check(regex: str) -> None:
    try:
        compile_regex(regex)
    except InvalidRegex as error:
        raise KafkaError(
            ErrorCode.INVALID_REGULAR_EXPRESSION,
            f"SubscribedTopicRegex `{regex}` is not a valid regular expression: {error}.",
        ) from error


def _matcher(regex: str) -> Matcher | None:
    """Return ``None``, which matches nothing, for an expression in the log that this broker does not accept."""
    try:
        return compile_regex(regex)
    except InvalidRegex:
        return None
