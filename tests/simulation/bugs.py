"""Bugs that a simulation must find. Each one replaces a method of the product for as long as ``patch`` lasts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from msgspec import Struct
from msgspec.structs import replace


class Bug(Struct, frozen=True, kw_only=True):
    """A planted bug and the run that finds it."""

    plant: Callable[[pytest.MonkeyPatch], None]
    faults: tuple[str, ...]
    nodes: int
    rules: frozenset[str]
    """One of these rules of the checker must report it, or..."""
    assertion: str
    """...this assertion of a node."""


BUGS: dict[str, Bug] = {}
SHARE_BUGS: dict[str, Bug] = {}
"""Bugs that only a run with a share group finds. Their ``assertion`` is that of a client."""
GONE = frozenset({"wrong-answer", "went-back", "inconsistent-offsets", "lost-write"})
"""Records that were acknowledged or read, and are not there or not the same afterwards."""


def bug(
    *faults: str, rules: frozenset[str] = GONE, assertion: str = "none", nodes: int = 3, table: dict[str, Bug] = BUGS
) -> Callable[[Callable[..., None]], None]:
    """Add a bug to the table, under its name with dashes."""

    def add(plant: Callable[[pytest.MonkeyPatch], None]) -> None:
        table[plant.__name__.replace("_", "-")] = Bug(
            plant=plant, faults=faults, nodes=nodes, rules=rules, assertion=assertion
        )

    return add


@bug("power", nodes=1)
def acknowledge_before_flush(patch: pytest.MonkeyPatch) -> None:
    """Records are acknowledged when they are written, although only a flush makes them safe."""
    from ottla.broker.replicas.partition import Partition

    patch.setattr(Partition, "_counted_offset", lambda self, _isr: self.log.log_end_offset)


@bug("reset", "lossy", "slow_disk", nodes=1, rules=frozenset({"duplicate"}))
def forget_duplicates(patch: pytest.MonkeyPatch) -> None:
    """A batch that is sent again is appended again."""
    from ottla.transactions.producer_state import ProducerStateTable

    def check(*_: Any, **__: Any) -> None: ...

    patch.setattr(ProducerStateTable, "check", check)


@bug("pause", "isolate", "part", "power")
def acknowledge_without_followers(patch: pytest.MonkeyPatch) -> None:
    """A leader acknowledges records that no other replica has."""
    from ottla.replication.leader import LeaderLedger

    patch.setattr(LeaderLedger, "_is_waited_for", lambda *_: False)


@bug("isolate", "part")
def keep_what_the_leader_does_not_have(patch: pytest.MonkeyPatch) -> None:
    """A follower whose log diverges from the leader's keeps its own records."""
    from ottla.broker.replicas import fetch

    patch.setattr(fetch, "divergence", lambda *_: None)


@bug("lag")
def elect_any_replica(patch: pytest.MonkeyPatch) -> None:
    """The controller elects replicas that are not in sync."""
    from ottla.metadata.controller.leadership import PartitionChange

    patch.setattr(PartitionChange, "_is_valid", lambda self, replica: self.acceptable(replica))


@bug("isolate", "part", "pause", "kill", assertion="committed records never diverge")
def lead_without_a_majority(patch: pytest.MonkeyPatch) -> None:
    """One vote is enough to lead the metadata quorum."""
    from ottla.quorum.voters import VoterSet

    patch.setattr(VoterSet, "majority", property(lambda _: 1))


@bug("kill", "power", assertion="delivered again after its acknowledgement", table=SHARE_BUGS)
def forget_share_state_batches(patch: pytest.MonkeyPatch) -> None:
    """A new leader of a share partition knows the start offset, but not the acknowledgements above it."""
    from ottla.broker.coordinators.share.persister import Persister

    read = Persister.read

    async def read_without_batches(self: Persister, key: Any, *, leader_epoch: int) -> Any:
        return replace(await read(self, key, leader_epoch=leader_epoch), batches=())

    patch.setattr(Persister, "read", read_without_batches)


@bug("kill", nodes=1, assertion="never accepted", table=SHARE_BUGS)
def skip_the_first_shared_record(patch: pytest.MonkeyPatch) -> None:
    """A new share partition starts at offset 1."""
    from ottla.groups.share import state_changes

    patch.setattr(state_changes, "NO_START_OFFSET", 1)
