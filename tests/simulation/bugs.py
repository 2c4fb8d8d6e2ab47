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
ACCOUNT_BUGS: dict[str, Bug] = {}
"""Bugs that only a run with accounts finds. Their ``assertion`` is a rule of `harness.accounts`."""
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


@bug("slow_disk", nodes=1, assertion="unmet-condition", table=ACCOUNT_BUGS)
def check_conditions_against_flushed_records(patch: pytest.MonkeyPatch) -> None:
    """A condition does not see the records that are not committed yet."""
    from ottla.storage.keys.index import KeyIndex

    newest_first = KeyIndex.newest_first

    def newest_flushed_first(self: Any, key: bytes, _end: int, **named: Any) -> Any:
        return newest_first(self, key, self._log.recovery_point, **named)

    patch.setattr(KeyIndex, "newest_first", newest_flushed_first)


@bug("slow_disk", nodes=1, assertion="written-conflict", table=ACCOUNT_BUGS)
def check_the_conditions_of_duplicates(patch: pytest.MonkeyPatch) -> None:
    """The retry of an accepted batch conflicts with that batch."""
    BUGS["forget-duplicates"].plant(patch)


@bug("power", nodes=1, assertion="wrong-load", table=ACCOUNT_BUGS)
def leave_gaps_in_the_key_index(patch: pytest.MonkeyPatch) -> None:
    """The entries that a crash has lost are not rebuilt."""
    from ottla.storage.keys.index import KeyIndex

    patch.setattr(KeyIndex, "_gaps", lambda _: [])


@bug("isolate", assertion="wrong-load", table=ACCOUNT_BUGS)
def load_uncommitted_records(patch: pytest.MonkeyPatch) -> None:
    """A history has records above the high watermark, which may be truncated."""
    from ottla.keys import history

    patch.setattr(history, "_is_pending", lambda *_: False)


@bug("isolate", assertion="wrong-history", table=ACCOUNT_BUGS)
def forget_keys_below_a_truncation(patch: pytest.MonkeyPatch) -> None:
    """A truncation drops a whole part of the index, and the entries of the records that stay are not rebuilt."""
    ACCOUNT_BUGS["leave-gaps-in-the-key-index"].plant(patch)


@bug("kill", "kill_all", "lossy", assertion="stale-load", table=ACCOUNT_BUGS)
def load_from_a_leader_that_has_not_caught_up(patch: pytest.MonkeyPatch) -> None:
    """A new leader answers with the high watermark that it had as a follower."""
    from ottla.replication.leader import LeaderLedger

    patch.setattr(LeaderLedger, "end_is_known", property(lambda _: True))


@bug("slow_disk", nodes=1, assertion="unseen-winner", table=ACCOUNT_BUGS)
def report_conflicts_at_once(patch: pytest.MonkeyPatch) -> None:
    """A conflict is answered before the record that caused it is committed."""
    from ottla.broker.handlers import produce

    patch.setattr(produce, "conflict_end", lambda _partition: -1)


@bug("slow_disk", nodes=1, assertion="stale-load", table=ACCOUNT_BUGS)
def acknowledge_conditional_retries_at_once(patch: pytest.MonkeyPatch) -> None:
    """With acks=1, the retry of a conditional batch is acknowledged before that batch is committed."""
    from ottla.broker.replicas import append_group

    duplicate_result = append_group.duplicate_result

    def result_without_waiting(*arguments: Any) -> Any:
        result = duplicate_result(*arguments)
        result.needs_acks_all = False
        return result

    patch.setattr(append_group, "duplicate_result", result_without_waiting)
