"""A plain model of the share coordinator, with one entry for each offset, and random commands for it."""

from dataclasses import dataclass, field
from itertools import groupby
from random import Random

from ottla.shares.coordinator.commands import DONE, Delete, Initialize, Read, ReadSummary, StateCommand
from ottla.shares.state import DeliveryState, ShareState, StateBatch, StateSummary, StateUpdate
from ottla.wire.errors import ErrorCode

STORED_STATES = [state for state in DeliveryState if state is not DeliveryState.ACQUIRED]


@dataclass
class StateModel:
    """One share partition."""

    exists: bool = False
    state_epoch: int = 0
    leader_epoch: int = 0
    start_offset: int = -1
    complete_count: int = -1
    offsets: dict[int, tuple[int, DeliveryState]] = field(default_factory=dict)
    """The delivery count and the state."""

    def run(self, command: StateCommand) -> object:
        """Return the response to a command, or its error code."""
        if isinstance(command, Read | StateUpdate):
            if not self.exists:
                return ErrorCode.INVALID_REQUEST
            if command.leader_epoch < self.leader_epoch:
                return ErrorCode.FENCED_LEADER_EPOCH
        if isinstance(command, Initialize | StateUpdate) and command.state_epoch < self.state_epoch:
            return ErrorCode.FENCED_STATE_EPOCH
        match command:
            case Initialize():
                self._initialize(command)
            case StateUpdate():
                self._write(command)
            case Delete():
                vars(self).update(vars(StateModel()))
            case Read():
                self.leader_epoch = command.leader_epoch
                return ShareState(state_epoch=self.state_epoch, start_offset=self.start_offset, batches=self._batches())
            case ReadSummary():
                return StateSummary(
                    state_epoch=self.state_epoch,
                    leader_epoch=self.leader_epoch,
                    start_offset=self.start_offset,
                    delivery_complete_count=self.complete_count,
                )
        return DONE

    def inspections(self) -> list[StateCommand]:
        """Return commands that show the whole state, and do not change it."""
        return [ReadSummary(), Read(leader_epoch=self.leader_epoch)]

    def random_command(self, rng: Random) -> StateCommand:
        """Return a command that is usually valid. Some have old epochs or start offsets, and batches overlap."""
        kind = rng.random()
        if kind < (0.04 if self.exists else 0.6):
            state_epoch = max(0, self.state_epoch + rng.randint(-1, 2))
            return Initialize(state_epoch=state_epoch, start_offset=rng.choice((-1, rng.randrange(50))))
        if kind < 0.06:
            return Delete()
        if kind < 0.15:
            return ReadSummary()
        leader_epoch = max(0, self.leader_epoch + rng.choice((-1, 0, 0, 0, 0, 0, 1)))
        if kind < 0.3:
            return Read(leader_epoch=leader_epoch)
        firsts = [max(0, self.start_offset + rng.randint(-5, 40)) for _ in range(rng.randrange(4))]
        return StateUpdate(
            state_epoch=max(0, self.state_epoch + rng.choice((-1, 0, 0, 0, 0, 0, 0, 1))),
            leader_epoch=leader_epoch,
            start_offset=max(-1, self.start_offset + rng.choice((-3, 0, 0, 1, 6))),
            delivery_complete_count=rng.randint(-1, 20),
            batches=tuple(
                StateBatch(first, first + rng.randrange(12), rng.choice(STORED_STATES), rng.randint(1, 3))
                for first in firsts
            ),
        )

    def _initialize(self, command: Initialize) -> None:
        if self.exists and command == Initialize(state_epoch=self.state_epoch, start_offset=-1):
            return
        self.exists = True
        self.state_epoch = command.state_epoch
        self.start_offset = command.start_offset
        self.complete_count = min(0, command.start_offset)
        self.offsets = {}

    def _write(self, update: StateUpdate) -> None:
        if update.start_offset > self.start_offset:
            self.start_offset = update.start_offset
            self.complete_count = update.delivery_complete_count
        elif update.start_offset == self.start_offset:
            self.complete_count = max(self.complete_count, update.delivery_complete_count)
        for first, last, state, count in update.batches:
            for offset in range(first, last + 1):
                self.offsets[offset] = max(self.offsets.get(offset, (count, state)), (count, state))

    def _batches(self) -> tuple[StateBatch, ...]:
        batches = []
        for stored, run in groupby(range(self.start_offset, max(self.offsets, default=-1) + 1), self.offsets.get):
            if stored is not None:
                count, state = stored
                offsets = list(run)
                batches.append(StateBatch(offsets[0], offsets[-1], state, count))
        return tuple(batches)
