"""The rules for a restored moment. Each yields a sentence for each breach."""

from collections.abc import Iterator

from msgspec import Struct

from harness.moments.history import (
    ALERTS,
    CHANGELOG,
    INVOICES,
    OPERATED,
    ORDERS,
    QUERY_TOPICS,
    REPARTITION,
    TOTALS,
    Moment,
    State,
    Stored,
    Topic,
)


class Case(Struct, frozen=True, kw_only=True):
    moment: Moment
    restored: State
    named: set[str]
    """The topics of which the restore has said, before it wrote, that they may differ from the moment."""
    is_sampled: bool


def judge(case: Case) -> list[str]:
    rules = (
        topics_are_exact_or_named,
        only_changed_topics_are_named,
        the_backups_records_come_back,
        nothing_is_from_after_the_moment,
        samples_give_the_topics_and_partitions,
        totals_are_exact,
    )
    return [f"{rule.__name__}: {breach}" for rule in rules for breach in rule(case)]


def topics_are_exact_or_named(case: Case) -> Iterator[str]:
    for name in (case.moment.state.topics.keys() | case.restored.topics.keys()) - case.named:
        expected = case.moment.state.topics.get(name)
        found = case.restored.topics.get(name)
        if name == REPARTITION or (not case.is_sampled and _was_never_seen(case.moment, name)):
            continue
        if _contents(found) != _contents(expected):
            yield f"{name} is {_contents(found)} instead of {_contents(expected)}"
    if case.named.isdisjoint(QUERY_TOPICS) and case.restored.offsets != case.moment.state.offsets:
        yield f"the offsets are {case.restored.offsets} instead of {case.moment.state.offsets}"


def only_changed_topics_are_named(case: Case) -> Iterator[str]:
    for name in case.named - case.moment.changed:
        yield f"nothing has happened to {name}"


def the_backups_records_come_back(case: Case) -> Iterator[str]:
    """What the moment and one of the points around it have is restored, whatever was deleted afterwards."""
    for name in OPERATED:
        topic = case.moment.state.topics.get(name)
        for point in (case.moment.earlier, case.moment.later):
            copied = point.topics.get(name)
            if topic is None or copied is None or copied.incarnation != topic.incarnation:
                continue
            if lost := (_values(topic) & _values(copied)) - _values(case.restored.topics.get(name)):
                yield f"{name} lacks {sorted(lost)}"


def nothing_is_from_after_the_moment(case: Case) -> Iterator[str]:
    for name, topic in case.restored.topics.items():
        for record in (record for log in topic.logs for record in log.records):
            if record.timestamp > case.moment.state.time_ms:
                yield f"{name} has {record}"
    later_invoices = _values(case.restored.topics[INVOICES]) - _values(case.moment.state.topics[INVOICES])
    if later_invoices and case.is_sampled:
        yield f"{INVOICES} has {sorted(later_invoices)}"


def samples_give_the_topics_and_partitions(case: Case) -> Iterator[str]:
    if not case.is_sampled:
        return
    expected = {
        name: [log.start_offset for log in topic.logs]
        for name, topic in case.moment.state.topics.items()
        if name in OPERATED and not _was_never_seen(case.moment, name)
    }
    found = {name: [log.start_offset for log in topic.logs] for name, topic in case.restored.topics.items()}
    for name in OPERATED:
        starts = found.get(name, [])
        wanted = expected.get(name, [])
        # A log can begin later than it did, or end before its start, if the records in between were never copied.
        if len(starts) != len(wanted) or (starts != wanted and name not in case.named):
            yield f"{name} starts at {starts} instead of {wanted}"


def totals_are_exact(case: Case) -> Iterator[str]:
    """When the queries have caught up, each order of the moment is counted once, and each total has one alert."""
    restored = case.restored
    state = [record.value for record in _records(restored, CHANGELOG)]
    if restored.offsets.get(("sum", REPARTITION), 0) < restored.topics[REPARTITION].logs[0].start_offset:
        yield "the query's offset is below the start of its repartition topic"
    total = sum(state[-1:]) + sum(_unread(restored, "sum", REPARTITION)) + sum(_unread(restored, "sum", ORDERS))
    expected = sum(order.value for order in case.moment.state.topics[ORDERS].logs[0].written)
    if total != expected:
        yield f"the total becomes {total} instead of {expected}"
    totals = [record.value for record in _records(restored, TOTALS)]
    alerts = [record.value for record in _records(restored, ALERTS)] + _unread(restored, "alert", TOTALS)
    if not state == totals == alerts:
        yield f"the state {state} has the totals {totals} and the alerts {alerts}"


def _was_never_seen(moment: Moment, name: str) -> bool:
    """Return True for a topic that was created and deleted between the two points."""
    topic = moment.state.topics.get(name)
    copies = [point.topics[name].incarnation for point in (moment.earlier, moment.later) if name in point.topics]
    return topic is not None and topic.incarnation not in copies


def _contents(topic: Topic | None) -> list[tuple[int, list[Stored]]] | None:
    return None if topic is None else [(log.start_offset, log.records) for log in topic.logs]


def _values(topic: Topic | None) -> set[int]:
    return set() if topic is None else {record.value for log in topic.logs for record in log.records}


def _records(state: State, name: str) -> list[Stored]:
    return state.topics[name].logs[0].records


def _unread(state: State, group: str, name: str) -> list[int]:
    return [record.value for record in _records(state, name) if record.offset >= state.offsets.get((group, name), 0)]
