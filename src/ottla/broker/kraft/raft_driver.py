"""Run the Raft machine and the controller: timers, disk, group commit, and the answers that wait for a commit.

One task does all the work in rounds. It takes all events and all submitted commands, lets the controller decide the
commands, appends the decisions with one write, and flushes them in a thread with one flush. Commands that arrive during
the flush are the next round. An answer is released when its records are committed *and* all listeners have been called.
An answer without records waits until the records before it are committed, because its decision may depend on them.

A round is a generator that yields each call that waits for the disk. The task runs these calls in a thread. ``start``
runs them at once, so that a single voter needs neither threads nor the event loop to become the leader.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any, Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.metadata_log import MetadataBatch, MetadataLog
from ottla.broker.kraft.metadata_snapshots import SnapshotContent
from ottla.metadata.controller import Controller, ControllerSettings
from ottla.metadata.controller.sessions import LastContact
from ottla.metadata.image import Provenance
from ottla.metadata.snapshot import to_records
from ottla.model import Decision
from ottla.net.deferred import Deferred
from ottla.quorum.effects import Answer, Effects, Persist, Request, RoleChange, SnapshotId
from ottla.quorum.events import Event, FetchAnswered, LogFlushed, Proposed, ResignRequested, Stalled, Tick
from ottla.quorum.ledger import LogLedger
from ottla.quorum.raft import Raft, RaftSettings
from ottla.quorum.roles import Follower
from ottla.quorum.voters import Voter, VoterSet
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.segments.file_region import FileRegion
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ottla.runtime.metrics import Exposition
    from ottla.wire.balancer import BalancerStatus, DirectoryLoad

log = get_logger(__name__)

SUBMISSIONS_MAX: Final = 10_000
IDLE_WAIT_S: Final = 3600.0
QUORUM_WARNING_S: Final = 5.0
APPLY_BYTES: Final = 128 * 1024
"""A node of a cluster stops applying committed batches after so many bytes, because it must also fetch and vote."""
APPLY_PAUSE_S: Final = 0.01
"""The pause that follows. Sending a request or reading an answer takes several turns of the event loop."""

Command = Callable[[Controller, int], Decision[Any, Any]]
"""Called with the controller and the time in ms, returns the decision. Raises ``KafkaError`` to refuse."""

Work = Iterator[Callable[[], object]]
"""The steps of a round. Each item waits for the disk: call it, in any thread, before the next step."""


class QuorumNetwork(Protocol):
    """Sends the machine's requests to the other voters, and delivers their answers."""

    def start(self, supervisor: Supervisor, deliver: Callable[[Event], None]) -> None: ...

    def send(self, request: Request) -> None: ...

    def address_of(self, node_id: int) -> tuple[str, int] | None: ...

    def address_on(self, listener_name: str, node_id: int) -> tuple[str, int] | None: ...

    def set_voters(self, voters: VoterSet) -> None: ...

    def learn_endpoint(self, node_id: int, listener_name: str, address: tuple[str, int]) -> None: ...

    async def stop(self) -> None: ...


class ControllerBalancer(Protocol):
    """The continuous balancer, as the handlers and the metrics use it."""

    def record_report(self, broker_id: int, directories: "Sequence[DirectoryLoad]") -> None: ...

    def status(self) -> "BalancerStatus": ...

    def add_metrics(self, exposition: "Exposition") -> None: ...


class DriverSettings(Struct, frozen=True, kw_only=True):
    """A snapshot is taken after ``snapshot_after_bytes`` of records, or ``snapshot_interval_ms`` after the last one if
    there are new records."""

    raft: RaftSettings
    controller: ControllerSettings
    snapshot_after_bytes: int = 20 * 1024 * 1024
    snapshot_interval_ms: int = 3_600_000


class _Waiting(Struct):
    """An answer that is released when all records below ``offset`` are committed."""

    offset: int
    future: asyncio.Future[Any]
    response: object


class RaftDriver:
    """This node's part in the metadata quorum. ``controller`` is None unless this node is the leader."""

    def __init__(
        self,
        *,
        settings: DriverSettings,
        metadata_log: MetadataLog,
        loader: MetadataLoader,
        clock: Clock,
        rng: Random,
        network: QuorumNetwork | None = None,
    ) -> None:
        voters = settings.raft.voters
        assert network is not None or voters == (settings.raft.node_id,), "several voters need a network"
        self.settings = settings
        self.loader = loader
        self.controller: Controller | None = None
        self.balancer: ControllerBalancer | None = None
        """Set while the continuous balancer is on and this node is a controller, active or not."""
        self.is_disk_full = False
        """Set by a node that is only a controller."""
        self._log = metadata_log
        self._clock = clock
        self._rng = rng
        self._network = network
        self._known_voters: VoterSet | None = None
        self.raft = self._load()
        self.raft.may_join = False
        self._has_caught_up = False
        self._submitted: deque[tuple[Command, asyncio.Future[Any]]] = deque()
        self._events: deque[Event] = deque()
        self._asked: dict[int, Deferred[Any]] = {}
        self._tokens = 0
        self._waiting: deque[_Waiting] = deque()
        self._appended: deque[MetadataBatch] = deque()
        """Batches that this node has written itself and not applied yet. It reads all others from the log."""
        self._needs_pause = False
        self._epoch_start = 0
        self._leader_contact: LastContact | None = None
        self._wake = asyncio.Event()
        self._caught_up: asyncio.Future[None] | None = None
        self._closed = False
        self._resigned = False
        self._pool = ThreadPoolExecutor(1, thread_name_prefix="ottla-metadata")
        self._last_snapshot_ms = clock.now_ms()
        self._snapshot: asyncio.Future[None] | None = None
        self._task: asyncio.Task[None] | None = None
        self._supervisor: Supervisor | None = None

    def _load(self) -> Raft:
        """Make the machine from snapshot, quorum state and log. Records after the snapshot are applied when they are
        committed. Blocking."""
        snapshot = self._log.snapshots.latest()
        if snapshot is not None:
            self._load_snapshot(snapshot, self._log.read_snapshot(snapshot))
        if self._log.durable_offset < self._log.end_offset:
            # A process that was killed may have left records that are not on the disk yet. They must not count as such.
            self._log.flush()
        history = self._log.read_voters()
        committed = self.loader.next_offset
        ledger = LogLedger(
            start_offset=self._log.start_offset, end_offset=self._log.end_offset, epochs=self._log.epochs()
        )
        ledger.snapshot = snapshot
        stored = self._log.read_quorum_state()
        if ledger.end_offset == 0 and self.node_id in self.settings.raft.voters:
            stored = replace(stored, catching_up=len(self.settings.raft.voters) > 1)
        return Raft(self.settings.raft, ledger, stored, rng=self._rng, high_watermark=committed, history=history)

    def _load_snapshot(self, snapshot: SnapshotId, content: SnapshotContent) -> None:
        self.loader.load_snapshot(
            content.records,
            Provenance(offset=snapshot.end_offset - 1, epoch=snapshot.epoch, appended_ms=content.contained_ms),
        )

    # --- public -----------------------------------------------------------------------------------------------------

    def start(self, supervisor: Supervisor) -> None:
        """Join the quorum. A single voter is the leader and has committed its first records when this returns. One of
        several voters begins to look for the leader: see ``wait_caught_up``. Blocking.

        Blocking is allowed here, because no request is served yet. A thread would only cost time.
        """
        self._supervisor = supervisor
        if self._network is not None:
            self._network.start(supervisor, self.deliver)
        for wait in self._work([self.raft.start(self._clock.now_ms())]):
            wait()
        self._task = supervisor.spawn(self._run(), "metadata quorum")

    async def wait_caught_up(self) -> None:
        """Wait until this node knows the leader and has applied all metadata that was committed before. Raises
        ``KafkaError(NOT_CONTROLLER)`` if the driver stops."""
        loop = asyncio.get_running_loop()
        warning = loop.call_later(QUORUM_WARNING_S, self._warn_waiting)
        try:
            while not self._is_caught_up():
                if self._closed:
                    raise KafkaError(ErrorCode.NOT_CONTROLLER, "The node stops.")
                if self._caught_up is None:
                    self._caught_up = loop.create_future()
                await asyncio.shield(self._caught_up)
        finally:
            warning.cancel()

    def _warn_waiting(self) -> None:
        voters = ",".join(map(str, self.raft.voters.ids))
        if self.raft.is_catching_up:
            log.warning("waiting for the metadata quorum: a new directory needs a leader or all voters", voters=voters)
        else:
            log.warning("waiting for the metadata quorum, which needs more than half of its voters", voters=voters)

    async def submit(self, command: Command) -> Any:
        """Return the controller's answer when it is committed and published. Raises the errors of the command, and
        NOT_CONTROLLER."""
        if self._closed or self.controller is None:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "The active controller appears to be another node.")
        if len(self._submitted) >= SUBMISSIONS_MAX:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "The controller has too much to do.")
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._submitted.append((command, future))
        self._wake.set()
        return await future

    def deliver(self, event: Event) -> None:
        """Handle an answer of another voter."""
        if isinstance(event, FetchAnswered) and not event.refused:
            self._leader_contact = LastContact(node_id=event.sender, at_ms=self._clock.now_ms())
        self._events.append(event)
        self._wake.set()

    def ask(self, make_event: Callable[[int], Event]) -> Deferred[Any]:
        """Return the machine's answer to a request of another node. ``make_event`` gets the token of the request.

        Raises ``KafkaError(BROKER_NOT_AVAILABLE)``, and the answer fails with it, if the node stops.
        """
        if self._resigned:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, "The node stops.")
        self._tokens += 1
        answer = self._asked[self._tokens] = Deferred()
        self.deliver(make_event(self._tokens))
        return answer

    async def stop(self) -> None:
        """Finish the submitted commands, resign as leader and stop. The log stays open; its owner closes it."""
        if self._closed:
            return
        self._closed = True
        if self._task is not None and not self._task.done():
            await self._finish_commands()
            self._resigned = True
            self._events.append(ResignRequested())
            self._wake.set()
            await asyncio.wait((self._task,))
        if self._network is not None:
            await self._network.stop()
        if self._snapshot is not None:
            await asyncio.wait((self._snapshot,))
        self._pool.shutdown(wait=True)

    @property
    def node_id(self) -> int:
        return self.settings.raft.node_id

    @property
    def own(self) -> Voter:
        """This node as a voter."""
        return self.settings.raft.own

    def kraft_version(self) -> int:
        """Return the level of the feature kraft.version."""
        return self.raft.history.kraft_version

    def voter_ids(self) -> tuple[int, ...]:
        return tuple(self.raft.voters.ids)

    def learn_endpoint(self, node_id: int, listener_name: str, address: tuple[str, int]) -> None:
        """Take an address of a new leader from its request."""
        if self._network is not None:
            self._network.learn_endpoint(node_id, listener_name, address)

    @property
    def leader_id(self) -> int | None:
        return self.raft.leader_id

    def leader_address(self) -> tuple[str, int] | None:
        """Return host and port of the active controller's listener, or None if the leader is unknown."""
        return self.address_of(self.raft.leader_id)

    def address_on(self, listener_name: str, node_id: int | None) -> tuple[str, int] | None:
        """Return the address of a controller for a client of this listener, or None."""
        if node_id is None or self._network is None:
            return self.address_of(node_id)
        return self._network.address_on(listener_name, node_id)

    def address_of(self, node_id: int | None) -> tuple[str, int] | None:
        """Return host and port of a controller's listener, or None."""
        if node_id is None:
            return None
        if self._network is not None:
            return self._network.address_of(node_id)
        endpoints = self.settings.controller.endpoints
        return (endpoints[0].host, endpoints[0].port) if endpoints and node_id == self.node_id else None

    @property
    def log_start_offset(self) -> int:
        return self._log.start_offset

    def read_log(self, offset: int, max_bytes: int, *, upper: int) -> FileRegion | None:
        """Return batches of ``[offset, upper)`` for another node, or None if there are none. See ``Log.read``."""
        return self._log.log.read(offset, max_bytes, upper=upper, at_least_one=True)

    def read_snapshot(self, snapshot: SnapshotId, position: int, max_bytes: int) -> tuple[int, bytes]:
        """Return the size of a snapshot, and its bytes from ``position``. Raises ``FileNotFoundError``."""
        return self._log.snapshots.read_bytes(snapshot, position, max_bytes)

    # --- the task ---------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        try:
            while True:
                await self._wait()
                resigning = self._resigned
                await self._round(self._take())
                self._snapshot_if_due()
                if resigning:
                    return
        finally:
            self._closed = self._resigned = True
            self._abandon(KafkaError(ErrorCode.NOT_CONTROLLER, "The controller is shutting down."))
            for answer in self._asked.values():
                answer.fail(KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, "The node stops."))
            self._asked.clear()
            self._note_caught_up()

    async def _wait(self) -> None:
        if self._needs_pause:
            self._needs_pause = False
            await asyncio.sleep(APPLY_PAUSE_S)
        if not self._wake.is_set():
            loop = asyncio.get_running_loop()
            timer = loop.call_later(self._seconds_to_deadline(), self._wake.set)
            try:
                await self._wake.wait()
            finally:
                timer.cancel()
        self._wake.clear()

    async def _finish_commands(self) -> None:
        """Wait until the submitted commands are answered. With several voters that takes another node's fetch."""
        futures = [waiting.future for waiting in self._waiting] + [future for _, future in self._submitted]
        if futures and self._task is not None:
            seconds = self.settings.raft.request_timeout_ms / 1000
            done = asyncio.gather(*futures, return_exceptions=True)
            await asyncio.wait((done, self._task), timeout=seconds, return_when=asyncio.FIRST_COMPLETED)

    def _seconds_to_deadline(self) -> float:
        deadlines = [self.raft.next_deadline()]
        if self.controller is not None:
            deadlines.append(self.controller.next_deadline())
        earliest = min((deadline for deadline in deadlines if deadline is not None), default=None)
        if earliest is None:
            return IDLE_WAIT_S
        return min(max(earliest - self._clock.now_ms(), 0) / 1000, IDLE_WAIT_S)

    def _take(self) -> list[Event]:
        """Return all events of this round. The submitted commands become one ``Proposed``."""
        now_ms = self._clock.now_ms()
        events: list[Event] = list(self._events)
        self._events.clear()
        raft_deadline = self.raft.next_deadline()
        if raft_deadline is not None and now_ms >= raft_deadline:
            events.append(Tick())
        proposals = self._decide_all(now_ms)
        if proposals:
            # It comes before a resignation among the events, so that the decisions are still written.
            events.insert(0, Proposed(batches=tuple((len(records), records) for records in proposals)))
        return events

    async def _round(self, events: list[Event]) -> None:
        loop = asyncio.get_running_loop()
        for wait in self._work(self.raft.step(event, self._clock.now_ms()) for event in events):
            await loop.run_in_executor(self._pool, wait)

    def _work(self, steps: Iterable[Effects]) -> Work:
        """Take all steps of the machine, and flush the records that this node has appended as the leader."""
        for effects in steps:
            yield from self._perform(effects)
        yield from self._settle()
        ledger, end = self.raft.ledger, -1
        while end < ledger.end_offset > ledger.flushed_offset:
            end = ledger.end_offset
            yield self._log.flush
            flushed = LogFlushed(end_offset=self._log.durable_offset)
            yield from self._perform(self.raft.step(flushed, self._clock.now_ms()))
            yield from self._settle()
        self._note_caught_up()
        if self.settings.raft.auto_join:
            self._has_caught_up = self._has_caught_up or self._is_caught_up()
            self.raft.may_join = self._has_caught_up and self.node_id not in self.loader.image.decommissioned

    def _settle(self) -> Work:
        """Apply committed records, and start the controller if this node is the leader and has applied all of them."""
        snapshot = self.raft.ledger.snapshot
        if snapshot is not None and self.loader.next_offset < self._log.start_offset:
            contents: list[SnapshotContent] = []
            yield lambda: contents.append(self._log.read_snapshot(snapshot))
            self._load_snapshot(snapshot, contents[0])
        self._apply_committed()
        if self.controller is None and self.raft.is_leader and self.loader.next_offset >= self._epoch_start:
            proposals = self._activate()
            if proposals:
                batches = tuple((len(records), records) for records in proposals)
                yield from self._perform(self.raft.step(Proposed(batches=batches), self._clock.now_ms()))

    def _is_caught_up(self) -> bool:
        """Return True if a record of the leader's own epoch has been applied: it follows all earlier commits."""
        role = self.raft.role
        committed = role.leader_high_watermark if isinstance(role, Follower) else self.raft.high_watermark
        return (
            self.raft.leader_id is not None
            and self.loader.image.provenance.epoch == self.raft.epoch
            and self.loader.next_offset >= committed
        )

    def _note_caught_up(self) -> None:
        if self._caught_up is not None and (self._closed or self._is_caught_up()):
            self._caught_up.set_result(None)
            self._caught_up = None

    # --- deciding ---------------------------------------------------------------------------------------------------

    def _decide_all(self, now_ms: int) -> list[tuple[Any, ...]]:
        controller = self.controller
        proposals: list[tuple[Any, ...]] = []
        if controller is None:
            self._abandon(KafkaError(ErrorCode.NOT_CONTROLLER, "The active controller appears to be another node."))
            return proposals
        # The quorum may have written records of its own since the last round.
        controller.state.skip_to(self.raft.ledger.end_offset)
        while self._submitted:
            command, future = self._submitted.popleft()
            if future.done():
                continue
            try:
                decision = command(controller, now_ms)
            except Exception as error:
                future.set_exception(error)
                if not isinstance(error, KafkaError):
                    # This is a bug. Both the caller and the node get the error.
                    raise
                continue
            if decision.records:
                self._apply(controller, decision, proposals, now_ms)
            self._waiting.append(_Waiting(controller.state.next_offset, future, decision.response))
        deadline = controller.next_deadline()
        if deadline is not None and now_ms >= deadline:
            decision = controller.on_deadline(now_ms, is_disk_full=self.is_disk_full)
            if decision.records:
                self._apply(controller, decision, proposals, now_ms)
        self._release()
        return proposals

    def _apply(
        self, controller: Controller, decision: Decision[Any, Any], proposals: list[tuple[Any, ...]], now_ms: int
    ) -> None:
        controller.apply_all(decision.records, controller.state.next_offset)
        controller.state.last_append_ms = now_ms
        proposals.append(decision.records)

    def _activate(self) -> list[tuple[Any, ...]]:
        """Start the controller. All records before its own epoch have been applied."""
        now_ms = self._clock.now_ms()
        controller = Controller(
            self.settings.controller, self.loader.image, rng=self._rng, transaction=self.loader.transaction.copy()
        )
        controller.state.skip_to(self.raft.ledger.end_offset)
        self.controller = controller
        proposals: list[tuple[Any, ...]] = []
        decision = controller.activate(now_ms, self._leader_contact)
        self._leader_contact = None
        if decision.records:
            self._apply(controller, decision, proposals, now_ms)
        log.info("controller active", epoch=self.raft.epoch, offset=self.raft.ledger.end_offset)
        return proposals

    # --- effects ----------------------------------------------------------------------------------------------------

    def _perform(self, effects: Effects) -> Work:
        """Carry out the machine's effects in its order, except the commit: see ``_settle``."""
        yield from self._persist(effects.persist)
        if effects.role is not None:
            self._on_role(effects.role)
        if self._network is not None and self.raft.voters is not self._known_voters:
            self._known_voters = self.raft.voters
            self._network.set_voters(self._known_voters)
        for message in effects.send:
            if isinstance(message, Answer):
                self._asked.pop(message.token).set(message)
            else:
                assert self._network is not None
                self._network.send(message)

    def _persist(self, persist: Persist) -> Work:
        now_ms = self._clock.now_ms()
        if persist.truncate_to is not None:
            # This waits for the disk on the event loop, because a log is changed only there. It happens seldom.
            self._log.truncate_to(persist.truncate_to, now_ms)
            while self._appended and self._appended[-1].next_offset > persist.truncate_to:
                self._appended.pop()
        if persist.quorum_state is not None:
            yield partial(self._log.write_quorum_state, persist.quorum_state, self.raft.history)
        if persist.snapshot is not None:
            yield partial(self._log.snapshots.receive, persist.snapshot)
            if persist.snapshot.last:
                snapshot = persist.snapshot.snapshot
                self._log.restart_from(snapshot, now_ms)
                self._appended.clear()
                self.raft.history.restart_from(snapshot.end_offset, self._log.read_snapshot(snapshot).quorum)
        if persist.append:
            self._appended.extend(self._log.append(persist.append, now_ms))
        if persist.flush:
            yield self._log.flush

    def _on_role(self, role: RoleChange) -> None:
        log.info("quorum role", role=role.role, epoch=role.epoch, leader=role.leader_id)
        if role.leading:
            self._epoch_start = role.epoch_start_offset
            return
        if self.controller is not None:
            self.controller = None
            self._abandon(KafkaError(ErrorCode.NOT_CONTROLLER, "This node is no longer the active controller."))

    def _apply_committed(self) -> None:
        """Apply committed records and release the answers that waited for them. The rest is left to the next round if
        there are many and other voters count on this node."""
        through, size = self.raft.high_watermark, 0
        if self.loader.next_offset >= through:
            return
        began_ms = self._clock.now_ms()
        batches: list[MetadataBatch] = []
        for batch in self._committed(self.loader.next_offset, through):
            batches.append(batch)
            size += batch.size
            if size >= APPLY_BYTES and self._network is not None:
                self._needs_pause = True
                break
        self.loader.fold(batches)
        if self._needs_pause:
            # The event also causes the round that applies the rest.
            self.deliver(Stalled(duration_ms=self._clock.now_ms() - began_ms))
        self._release()

    def _committed(self, offset: int, through: int) -> Iterator[MetadataBatch]:
        """Yield the batches of ``[offset, through)``. Those that this node has written itself are not read again."""
        while offset < through:
            while self._appended and self._appended[0].base_offset < offset:
                self._appended.popleft()
            if self._appended and self._appended[0].base_offset == offset:
                batch = self._appended.popleft()
                offset = batch.next_offset
                yield batch
                continue
            upper = min(self._appended[0].base_offset, through) if self._appended else through
            for batch in self._log.read(offset, upper):
                offset = batch.next_offset
                yield batch
            assert offset >= upper, "committed records are in the log"

    def _release(self) -> None:
        applied = self.loader.next_offset
        while self._waiting and self._waiting[0].offset <= applied:
            waiting = self._waiting.popleft()
            if not waiting.future.done():
                waiting.future.set_result(waiting.response)

    def _abandon(self, error: KafkaError) -> None:
        for waiting in self._waiting:
            if not waiting.future.done():
                waiting.future.set_exception(error)
        self._waiting.clear()
        for _, future in self._submitted:
            if not future.done():
                future.set_exception(error)
        self._submitted.clear()

    # --- snapshots --------------------------------------------------------------------------------------------------

    def _snapshot_if_due(self) -> None:
        if self._snapshot is not None and not self._snapshot.done():
            return
        size, now_ms = self.loader.records_size, self._clock.now_ms()
        by_size = size >= self.settings.snapshot_after_bytes
        by_time = size > 0 and now_ms - self._last_snapshot_ms >= self.settings.snapshot_interval_ms > 0
        if by_size or by_time:
            assert self._supervisor is not None
            self._snapshot = self._supervisor.spawn(self._take_snapshot(now_ms), "metadata snapshot")

    async def _take_snapshot(self, now_ms: int) -> None:
        image = self.loader.image
        provenance = image.provenance
        snapshot = SnapshotId(provenance.offset + 1, provenance.epoch)
        self.loader.records_size = 0
        self._last_snapshot_ms = now_ms

        quorum = self.raft.history.at(snapshot.end_offset)

        def write() -> None:
            content = SnapshotContent(provenance.appended_ms, list(to_records(image)), quorum)
            self._log.write_snapshot(snapshot, content, now_ms)

        try:
            await asyncio.get_running_loop().run_in_executor(None, write)
            self._log.forget_before(snapshot, now_ms)
        except OSError as error:
            log.error("metadata snapshot not written", reason=error)
            return
        self.raft.ledger.record_snapshot(snapshot, start_offset=self._log.start_offset)
        self.raft.history.forget_before(snapshot.end_offset)
        log.info("metadata snapshot written", offset=snapshot.end_offset)
