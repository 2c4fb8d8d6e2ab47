"""Bank accounts whose only protection is the conditional append, and the rules that a race on them must keep.

A writer loads an account, decides with `next_entries`, and appends on the condition that the account is unchanged. It
notes each load and append in a `Journal`. `violations` compares the journal with a scan of the log, so it does not
depend on the key index. `tests/chaos/accounts` runs this on processes, and `tests/simulation/accounts.py` simulates it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from random import Random
from typing import Literal, NamedTuple

import msgspec
from msgspec import Struct

EXPECTED_OFFSET = "ottla.expected.offset"
NO_RECORD = -1

Outcome = Literal["acknowledged", "conflict", "unknown"]


class Entry(Struct, frozen=True, kw_only=True):
    """The value of a record. It repeats the condition, because the broker removes the header."""

    append: str
    """A name that only the entries of one append have."""
    position: int
    """The index of this entry in its append."""
    expected: int
    amount: int


class Stored(NamedTuple):
    offset: int
    entry: Entry

    @classmethod
    def decode(cls, offset: int, value: bytes | None) -> Stored:
        return cls(offset, msgspec.json.decode(value or b"", type=Entry))


class Append(Struct, frozen=True, kw_only=True):
    """An append, and its outcome as the writer saw it."""

    client: str
    entries: Sequence[Entry]
    outcome: Outcome
    ended_ns: int
    last_offset: int = NO_RECORD
    conflict_is_certain: bool = True
    """False if the client retries without idempotence: the retry of an accepted append conflicts with that append."""
    conflict_has_winner: bool = True
    """False among appends to two keys: the other key may be the cause, or a transaction that aborts later."""
    partner: str | None = None
    """The name of the append to another account that is written together with this one."""

    @property
    def name(self) -> str:
        return self.entries[0].append

    @property
    def expected(self) -> int:
        return self.entries[0].expected


class Load(Struct, frozen=True, kw_only=True):
    """A loaded history. It has only a digest of the records, since a long run loads millions."""

    began_ns: int
    count: int
    digest: int


class Journal:
    """The appends and loads of all writers, by account."""

    def __init__(self, accounts: Sequence[bytes]) -> None:
        self.accounts = accounts
        self.appends: dict[bytes, list[Append]] = {account: [] for account in accounts}
        self.loads: dict[bytes, list[Load]] = {account: [] for account in accounts}

    def note_load(self, account: bytes, began_ns: int, history: Sequence[Stored]) -> None:
        self.loads[account].append(Load(began_ns=began_ns, count=len(history), digest=hash(tuple(history))))

    def all_appends(self) -> list[Append]:
        return [append for appends in self.appends.values() for append in appends]


def next_entries(name: str, history: Sequence[Stored], count: int, rng: Random) -> list[Entry]:
    """Return an append that the balance covers. A withdrawal takes over half, so that two at once are an overdraft."""
    balance = sum(stored.entry.amount for stored in history)
    entries = []
    for position in range(count):
        if balance > 10 and rng.random() < 0.7:
            amount = -rng.randint(balance // 2 + 1, balance)
        else:
            amount = rng.randint(20, 100)
        balance += amount
        entries.append(Entry(append=name, position=position, expected=_last_offset(history), amount=amount))
    return entries


def violations(journal: Journal, scanned: Mapping[bytes, Sequence[Stored]]) -> list[str]:
    """Return a line for each broken rule, which begins with the rule's name. ``scanned`` is the final log."""
    found = []
    for account in journal.accounts:
        log = scanned.get(account, ())
        appends = journal.appends[account]
        broken = (
            *_check_log(log),
            *_check_appends(log, appends),
            *_check_loads(log, appends, journal.loads[account]),
        )
        found += [f"{line} ({account.decode()})" for line in broken]
    written = {stored.entry.append for log in scanned.values() for stored in log}
    for append in journal.all_appends():
        if append.partner is not None and append.name in written and append.partner not in written:
            found.append(f"not-atomic: {append.name} is written, and {append.partner} is not")
    return found


def _check_log(log: Sequence[Stored]) -> Iterator[str]:
    balance = 0
    previous = NO_RECORD
    for offset, entry in log:
        balance += entry.amount
        if balance < 0:
            yield f"overdraft: the balance is {balance} at offset {offset}"
        if entry.position == 0 and entry.expected != previous:
            yield f"unmet-condition: {entry.append} at offset {offset} expected {entry.expected}, not {previous}"
        previous = offset


def _check_appends(log: Sequence[Stored], appends: Sequence[Append]) -> Iterator[str]:
    by_append = defaultdict(list)
    for stored in log:
        by_append[stored.entry.append].append(stored)
    for append in appends:
        written = by_append.pop(append.name, [])
        offsets = [stored.offset for stored in written]
        if written and written != list(enumerate(append.entries, offsets[0])):
            yield f"not-once: {append.name} has {len(append.entries)} entries, and is at offsets {offsets}"
        elif append.outcome == "acknowledged" and _last_offset(written) != append.last_offset:
            yield f"lost-append: {append.name} was acknowledged at offset {append.last_offset}, and is at {offsets}"
        elif append.outcome == "conflict" and append.conflict_is_certain and written:
            yield f"written-conflict: {append.name} got a conflict, and is at offsets {offsets}"
        elif append.outcome == "conflict" and append.conflict_has_winner and append.expected == _last_offset(log):
            yield f"needless-conflict: {append.name} expected {append.expected}, which is still the latest offset"
    for name in by_append:
        yield f"unsent-append: no writer has sent {name}"


def _check_loads(log: Sequence[Stored], appends: Sequence[Append], loads: Sequence[Load]) -> Iterator[str]:
    """A load is a prefix of the log. It has each append that was acknowledged before, and each conflict's winner."""
    for load in loads:
        prefix = tuple(log[: load.count])
        if hash(prefix) != load.digest:
            yield f"wrong-load: the {load.count} records of the load at {load.began_ns} ns are not the log's first"
            continue
        loaded_offset = _last_offset(prefix)
        for append in appends:
            if append.ended_ns >= load.began_ns:
                continue
            if append.outcome == "acknowledged" and loaded_offset < append.last_offset:
                yield f"stale-load: the load at {load.began_ns} ns lacks {append.name}, which was acknowledged before"
            elif append.outcome == "conflict" and append.conflict_has_winner and loaded_offset <= append.expected:
                yield f"unseen-winner: the load at {load.began_ns} ns lacks the record that {append.name} lost against"


def _last_offset(history: Sequence[Stored]) -> int:
    return history[-1].offset if history else NO_RECORD
