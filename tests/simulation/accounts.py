"""Writers that race on a few accounts with conditional appends and FetchByKey. The rules are in `harness.accounts`."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple

import msgspec

from chaos.history import Key
from harness import raw
from harness.accounts import EXPECTED_OFFSET, NO_RECORD, Append, Entry, Journal, Outcome, Stored, next_entries
from harness.raw import ProtocolFailure
from ottla.model.murmur2 import murmur2
from ottla.records.builder import BatchBuilder
from ottla.storage.errors import KeyIndexNotReady
from ottla.wire.conditions import parse_conflict
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest, KeyPartition
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
from simulation.clients import LATEST, Client, Stage, Wire
from simulation.machines import Machine
from simulation.world import EPOCH_SECONDS

ACCOUNTS_CONFIG = {"ottla.key.index.buffer.bytes": "1000"}
ACCOUNTS_TOPIC_CONFIG = {"ottla.key.index": "true", "internal.segment.bytes": "3000"}
ACCOUNTS = [b"account-%d" % number for number in range(6)]
WRITERS_PER_PARTITION = 3


class Accounts:
    """The clients, and what they have seen."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.journal = Journal(ACCOUNTS)
        self.scanned: dict[bytes, list[Stored]] = {}
        keys = stage.history.header.keys
        self.workers: list[Client] = [
            Writer(self, f"writer-{key}-{number}", key) for key in keys for number in range(WRITERS_PER_PARTITION)
        ]
        self.workers += [Reader(self, f"reader-{key}", key) for key in keys]
        self.auditors = [Auditor(self, f"auditor-{key}", key) for key in keys]

    def check_replicas(self, machine: Machine) -> Iterator[str]:
        """Compare a node's indexes with the scan. Clients see only the leader's, and a follower's log is truncated."""
        assert machine.node is not None
        own = {auditor.place: auditor.own for auditor in self.auditors}
        for partition in machine.node.partitions:
            end = partition.high_watermark
            for account in own[partition.topic_partition]:
                committed = [stored.offset for stored in self.scanned.get(account, ()) if stored.offset < end]
                # A lookup may find a file that a power cut has damaged.
                with suppress(KeyIndexNotReady):
                    indexed = [hit.record.offset for hit in partition.log.key_index.oldest_first(account, 0, end)]
                    if indexed != committed:
                        yield f"wrong-history: {machine.name} has {indexed}, not {committed} ({account.decode()})"


class AccountClient(Client):
    """A client of the accounts in one partition."""

    def __init__(self, accounts: Accounts, name: str, key: Key) -> None:
        super().__init__(accounts.stage, name, key)
        partitions = len(self.history.header.keys)
        self.accounts = accounts
        self.topic, self.partition = self.place
        self.own = [account for account in ACCOUNTS if (murmur2(account) & 0x7FFFFFFF) % partitions == self.partition]
        self._began_ns = 0

    async def connect(self) -> Wire:
        # A load begins with the search for the leader: a deposed leader cannot know of later appends.
        self._began_ns = self.history.now()
        return await super().connect()

    async def load(self, wire: Wire, account: bytes) -> list[Stored]:
        wanted = KeyPartition(partition_index=self.partition, current_leader_epoch=wire.leader_epoch)
        request = FetchByKeyRequest(
            topic=self.topic,
            key=account,
            max_bytes=self.dice.choice((1000, 1 << 20)),
            max_wait_ms=self.dice.choice((0, 500)),
            partitions=[wanted],
        )
        history = []
        while True:
            [page] = (await wire.call(request, 0)).partitions
            if page.error_code:
                raise ProtocolFailure("FetchByKey", page.error_code)
            history += [Stored.decode(record.offset, record.value) for record in page.records]
            if page.next_offset < 0:
                self.accounts.journal.note_load(account, self._began_ns, history)
                return history
            wanted.from_offset = page.next_offset


class Pending(NamedTuple):
    account: bytes
    entries: list[Entry]
    batch: bytes


class Writer(AccountClient):
    """An idempotent producer. It sends the same bytes until they are answered, or gives up and takes a new id."""

    def __init__(self, accounts: Accounts, name: str, key: Key) -> None:
        super().__init__(accounts, name, key)
        self._numbers = count()
        self._identity: tuple[int, int] | None = None
        self._sequence = 0
        self._pending: Pending | None = None

    def done(self) -> bool:
        return self.enough and self._pending is None

    def doing(self) -> str:
        return f"appending {self._pending.entries}" if self._pending else "loading an account"

    async def session(self, wire: Wire) -> None:
        if self._pending is not None and self.dice.random() < 0.3:
            self._finish(self._pending, "unknown")
            self._identity = None
        if self._identity is None:
            answer = await wire.request(raw.INIT_PRODUCER_ID, 0, raw.INIT_PRODUCER_BODY)
            self._identity = raw.parse_init_producer(answer)
            self._sequence = 0
        if self._pending is None:
            account = self.dice.choice(self.own)
            self._pending = self._decide(account, await self.load(wire, account), *self._identity)
            await asyncio.sleep(self.dice.expovariate(1 / self.stage.pause))
        await self._send(wire, self._pending)

    def _decide(self, account: bytes, history: list[Stored], producer_id: int, epoch: int) -> Pending:
        entries = next_entries(f"{self.name}/{next(self._numbers)}", history, self.dice.randint(1, 3), self.dice)
        builder = BatchBuilder(producer_id=producer_id, producer_epoch=epoch, base_sequence=self._sequence)
        for entry in entries:
            headers = [(EXPECTED_OFFSET, b"%d" % entry.expected)] if entry.position == 0 else []
            builder.append(EPOCH_SECONDS * 1000, account, msgspec.json.encode(entry), headers)
        return Pending(account, entries, builder.build())

    async def _send(self, wire: Wire, pending: Pending) -> None:
        data = PartitionProduceData(index=self.partition, records=pending.batch)
        request = ProduceRequest(
            acks=self.dice.choice((-1, 1)),  # A conditional append waits for the replicas with either.
            timeout_ms=self.dice.choice((500, 30_000)),
            topic_data=[TopicProduceData(name=self.topic, partition_data=[data])],
        )
        [answer] = (await wire.call(request, 9)).responses[0].partition_responses
        if answer.error_code == ErrorCode.NONE:
            self._sequence += len(pending.entries)
            self._finish(pending, "acknowledged", answer.base_offset + len(pending.entries) - 1)
        elif answer.error_code == ErrorCode.INVALID_RECORD and parse_conflict(answer.error_message):
            self._finish(pending, "conflict")
        else:
            raise ProtocolFailure(f"Produce ({answer.error_message})", answer.error_code)

    def _finish(self, pending: Pending, outcome: Outcome, last_offset: int = NO_RECORD) -> None:
        append = Append(
            client=self.name,
            entries=pending.entries,
            outcome=outcome,
            ended_ns=self.history.now(),
            last_offset=last_offset,
        )
        self.accounts.journal.appends[pending.account].append(append)
        self._pending = None


class Reader(AccountClient):
    """Loads accounts, also while all writers wait for appends that will be truncated."""

    def doing(self) -> str:
        return "loading an account"

    async def session(self, wire: Wire) -> None:
        await self.load(wire, self.dice.choice(self.own))
        await asyncio.sleep(self.dice.expovariate(1 / self.stage.pause))


class Auditor(AccountClient):
    """Loads each account once more after all faults, and scans the partition."""

    def doing(self) -> str:
        return f"auditing {self.history.header.name(self.key)}"

    async def session(self, wire: Wire) -> None:
        for account in self.own:
            await self.load(wire, account)
        body = raw.list_offset_body(*self.place, LATEST, wire.leader_epoch)
        end = raw.parse_list_offset(await wire.request(raw.LIST_OFFSETS, raw.LIST_OFFSETS_VERSION, body))
        scanned = defaultdict(list)
        position = 0
        while position < end:
            body = raw.fetch_body(*self.place, position, leader_epoch=wire.leader_epoch)
            fetched = raw.parse_fetch(await wire.request(raw.FETCH, raw.FETCH_VERSION, body), position)
            for record in fetched.records:
                scanned[record.key or b""].append(Stored.decode(record.offset, record.value))
            position = fetched.next_offset
        self.accounts.scanned.update(scanned)
        self.enough = True
