"""The rules for a restored cluster. Each yields a sentence for each breach, and none does I/O."""

import json
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Final

from msgspec import Struct

from harness.bank import books
from harness.bank.diary import Diary
from harness.bank.snapshot import Log, Snapshot
from ottla.client import ConsumerRecord, TopicPartition

BREACHES_PER_RULE_MAX: Final = 5
_OWN_TOPICS: Final = (*books.PARTITIONS, books.BALANCES)

Breaches = Iterator[str]


class Case(Struct, frozen=True, kw_only=True):
    """A restored cluster before anything has written to it, and the evidence about its source."""

    restored: Snapshot
    source: Snapshot
    """Taken after the last backup."""
    diary: Diary
    moment_ms: int
    """All that was acknowledged before this time must be restored."""
    limit_ms: int
    """Nothing that began after this time may be restored."""
    transfers_ms: int
    """Replaces ``moment_ms`` for the transfers. It is earlier if the restore has said that some are missing."""
    lacks_latest: bool
    """True if the restore has said that compaction has replaced values of the moment before they were copied."""

    @property
    def book_rules(self) -> list[Callable[[Snapshot], Breaches]]:
        return [rule for rule in BOOK_RULES if not (self.lacks_latest and rule is compacted_topic_has_the_last_values)]


class Balance(Struct, frozen=True):
    entries: int = 0
    cents: int = 0


def judge(case: Case) -> dict[str, list[str]]:
    """Return the first breaches of each rule that has any."""
    found = {rule.__name__: rule(case) for rule in CASE_RULES}
    found |= {rule.__name__: rule(case.restored) for rule in case.book_rules}
    return first_breaches(found)


def first_breaches(found: Mapping[str, Breaches]) -> dict[str, list[str]]:
    first = {rule: list(islice(breaches, BREACHES_PER_RULE_MAX)) for rule, breaches in found.items()}
    return {rule: breaches for rule, breaches in first.items() if breaches}


def topics_equal_the_source(case: Case) -> Breaches:
    for partition in case.source.logs.keys() - case.restored.logs.keys():
        if partition.topic in _OWN_TOPICS:
            yield f"{partition} is missing"
    for topic, config in case.restored.configs.items():
        for name, value in case.source.configs.get(topic, {}).items():
            # The services' topics get this setting back when the cluster grows.
            if name == "min.insync.replicas" and topic not in _OWN_TOPICS:
                continue
            if config.get(name) != value:
                yield f"{topic} has {name}={config.get(name)} instead of {value}"


def records_equal_the_source(case: Case) -> Breaches:
    for partition, restored in case.restored.logs.items():
        if partition not in case.source.logs:
            yield f"the source has no {partition}"
            continue
        is_compacted = "compact" in (case.source.configs[partition.topic].get("cleanup.policy") or "")
        for breach in _compare_logs(restored, case.source.logs[partition], is_compacted=is_compacted):
            yield f"{partition}: {breach}"


def acknowledged_writes_are_restored(case: Case) -> Breaches:
    restored = {*case.restored.texts(books.RECEIPTS), *case.restored.texts(books.NOTES)}
    notes = set(case.source.texts(books.NOTES))
    for name, time_ms in case.diary.acknowledged.items():
        if time_ms < (case.moment_ms if name in notes else case.transfers_ms) and name not in restored:
            yield f"{name} was acknowledged {case.moment_ms - time_ms} ms before the moment, and is missing"


def later_writes_are_not_restored(case: Case) -> Breaches:
    for name in case.restored.texts(books.RECEIPTS) + case.restored.texts(books.NOTES):
        if name in case.diary.aborted:
            yield f"{name} was aborted"
        elif case.diary.begun[name] > case.limit_ms:
            yield f"{name} began {case.diary.begun[name] - case.moment_ms} ms after the moment"


def no_transaction_is_open(case: Case) -> Breaches:
    for partition, log in case.restored.logs.items():
        if log.stable_offset != log.end_offset:
            yield f"{partition} ends at {log.end_offset}, and has an open transaction at {log.stable_offset}"


def transfers_are_whole(snapshot: Snapshot) -> Breaches:
    changes: dict[str, list[int]] = {}
    for entry in entries_of(snapshot):
        changes.setdefault(entry.transfer, []).append(entry.cents)
    receipts = Counter(snapshot.texts(books.RECEIPTS))
    for transfer in sorted(changes.keys() | receipts.keys()):
        cents = changes.get(transfer, [])
        if len(cents) != 2 or sum(cents) != 0 or receipts[transfer] != 1:
            yield f"{transfer} has the entries {cents} and {receipts[transfer]} receipts"


def compacted_topic_has_the_last_values(snapshot: Snapshot) -> Breaches:
    expected = {entry.latest_key: entry.latest_value for entry in entries_of(snapshot)}
    found = {record.key: record.value for record in snapshot.committed(books.LATEST)}
    for key in sorted(expected.keys() | found.keys()):
        if found.get(key) != expected.get(key):
            yield f"{key!r} is {found.get(key)!r} instead of {expected.get(key)!r}"


def no_group_is_ahead_of_its_log(snapshot: Snapshot) -> Breaches:
    for group, offsets in snapshot.group_offsets.items():
        for partition, offset in offsets.items():
            log = snapshot.logs.get(partition)
            if log is None or offset > log.end_offset:
                yield f"{group} is at {offset} of {partition}, which ends at {log.end_offset if log else None}"


def audits_match_their_offsets(snapshot: Snapshot) -> Breaches:
    """Each audit topic has exactly the entries below its group's offsets."""
    for audit in books.AUDITS.values():
        for index in range(books.PARTITIONS[books.ENTRIES]):
            partition = TopicPartition(books.ENTRIES, index)
            position = snapshot.group_offsets.get(audit, {}).get(partition, 0)
            entries = snapshot.logs[partition].committed.values()
            expected = [books.audit_value(entry.offset, entry.value) for entry in entries if entry.offset < position]
            found = [record.value for record in snapshot.logs[TopicPartition(audit, index)].committed.values()]
            if found != expected:
                yield f"{audit}-{index} at offset {position} {describe_difference(found, expected)}"


def totals_are_not_ahead(snapshot: Snapshot) -> Breaches:
    """The query has counted no entry that the log lacks."""
    expected = balances_of(snapshot)
    for account, total in totals_of(snapshot).items():
        if total.entries > expected.get(account, Balance()).entries:
            yield f"account {account} has the total {total}, but only {expected.get(account)}"


def ticks_are_a_sequence(snapshot: Snapshot) -> Breaches:
    found = [json.loads(text)["number"] for text in snapshot.texts(books.TICKS)]
    expected = list(range(len(found)))
    if found != expected:
        yield f"{books.TICKS} {describe_difference(found, expected)}"


def schemas_precede_their_records(snapshot: Snapshot) -> Breaches:
    registered = registered_schemas(snapshot)
    for schema_id in sorted({entry.schema_id for entry in entries_of(snapshot)} - registered.keys()):
        yield f"entries have the schema {schema_id}, which is not registered"


CASE_RULES: Final[tuple[Callable[[Case], Breaches], ...]] = (
    topics_equal_the_source,
    records_equal_the_source,
    acknowledged_writes_are_restored,
    later_writes_are_not_restored,
    no_transaction_is_open,
)
BOOK_RULES: Final[tuple[Callable[[Snapshot], Breaches], ...]] = (
    transfers_are_whole,
    compacted_topic_has_the_last_values,
    no_group_is_ahead_of_its_log,
    audits_match_their_offsets,
    totals_are_not_ahead,
    ticks_are_a_sequence,
    schemas_precede_their_records,
)
"""These hold for any cluster on which the bank is at rest."""


def entries_of(snapshot: Snapshot) -> list[books.Entry]:
    return [books.decode_entry(record.value) for record in snapshot.committed(books.ENTRIES)]


def balances_of(snapshot: Snapshot) -> dict[int, Balance]:
    """Return the balance of each account, computed from the entries."""
    balances: dict[int, Balance] = {}
    for entry in entries_of(snapshot):
        before = balances.get(entry.account, Balance())
        balances[entry.account] = Balance(before.entries + 1, before.cents + entry.cents)
    return balances


def totals_of(snapshot: Snapshot) -> dict[int, Balance]:
    """Return the last result of the SQL query for each account."""
    totals = {}
    for record in snapshot.committed(books.BALANCES):
        row = json.loads(record.value)
        totals[int.from_bytes(record.key)] = Balance(row["ENTRIES"], row["CENTS"])
    return totals


def registered_schemas(snapshot: Snapshot) -> dict[int, str]:
    """Return the text of each schema in the registry's topic, by its id."""
    values = [json.loads(record.value) for record in snapshot.committed("_schemas") if record.value]
    return {value["id"]: value["schema"] for value in values if "schema" in value}


def describe_difference(found: list[object], expected: list[object]) -> str:
    pairs = enumerate(zip(found, expected, strict=False))
    index = next((index for index, (left, right) in pairs if left != right), min(len(found), len(expected)))
    return (
        f"has {len(found)} values instead of {len(expected)}, "
        f"and from number {index} on {found[index : index + 3]} instead of {expected[index : index + 3]}"
    )


def _compare_logs(restored: Log, source: Log, *, is_compacted: bool) -> Breaches:
    """The source may have compacted or deleted records since. It cannot have gained any below the restored ones."""
    copied = {offset: record for offset, record in restored.records.items() if not _pauses_connector(record)}
    for offset, record in copied.items():
        original = source.records.get(offset)
        if original is None:
            if not is_compacted and offset >= source.start_offset:
                yield f"the source has no record at {offset}"
        elif record != original:
            yield f"{record} instead of {original}"
        elif offset in restored.committed and offset not in source.committed:
            yield f"the record at {offset} is committed, but aborted in the source"
    last_offset = max(copied, default=0)
    for record in _lasting_records(source, last_offset, is_compacted=is_compacted):
        is_purged = record.topic.endswith("-repartition") and record.offset < restored.start_offset
        if record.offset not in copied and not is_purged:
            yield f"the record at {record.offset} is missing"


def _lasting_records(log: Log, last_offset: int, *, is_compacted: bool) -> list[ConsumerRecord]:
    """Return the records up to an offset that every replica has. The one that was copied may have compacted more."""
    if not is_compacted:
        return [record for record in log.records.values() if record.offset <= last_offset]
    by_key = {record.key: record for record in log.committed.values() if record.offset <= last_offset}
    return [record for record in by_key.values() if record.value is not None]


def _pauses_connector(record: ConsumerRecord) -> bool:
    """Return True for the records that a restore adds."""
    if record.topic == "connect-status":
        return record.value is None
    return record.topic == "connect-configs" and record.key.startswith(b"target-state-")
