"""The part of the Raft machine that leads: append proposals, answer fetches, and commit what a majority has."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from ottla.quorum import voter_changes
from ottla.quorum.effects import AnswerFetch, AnswerFetchSnapshot, Refusal, SnapshotId
from ottla.quorum.events import FetchRequested, FetchSnapshotRequested, LogFlushed, Proposed
from ottla.quorum.progress import majority_offset
from ottla.quorum.roles import Leader, ParkedFetch

if TYPE_CHECKING:
    from ottla.quorum.raft import Raft


def on_proposed(raft: "Raft", event: Proposed, _now_ms: int) -> None:
    if not isinstance(raft.role, Leader):
        return
    for record_count, payload in event.batches:
        raft.append(record_count, payload, epoch=raft.epoch)
    serve_news(raft)


def serve_news(raft: "Raft") -> None:
    """Answer the fetches that wait for new records."""
    if isinstance(raft.role, Leader):
        _serve_parked(raft, raft.role, lambda fetch: fetch.fetch_offset < raft.ledger.end_offset)


def on_fetch_request(raft: "Raft", event: FetchRequested, now_ms: int) -> None:
    refusal, leader = _refusal_of(raft, event.epoch), raft.role
    if refusal is not None or not isinstance(leader, Leader):
        refuse_fetch(raft, event.token, refusal or Refusal.NOT_LEADER)
        return
    snapshot = raft.ledger.snapshot_for(epoch=event.last_fetched_epoch, offset=event.fetch_offset)
    if snapshot is not None:
        leader.progress_of(event.replica_id, event.directory_id, raft.voters).last_fetch_ms = now_ms
        _answer_fetch(raft, event.token, event.fetch_offset, snapshot=snapshot)
        return
    if not raft.ledger.is_prefix(epoch=event.last_fetched_epoch, offset=event.fetch_offset):
        diverging = raft.ledger.end_offset_for(event.last_fetched_epoch)
        _answer_fetch(raft, event.token, event.fetch_offset, diverging=diverging)
        return
    _record_fetch(raft, leader, event, now_ms)
    news = event.fetch_offset < raft.ledger.end_offset or event.high_watermark < raft.leader_high_watermark
    if news or event.max_wait_ms <= 0:
        _answer_fetch(raft, event.token, event.fetch_offset)
    else:
        leader.parked.append(
            ParkedFetch(
                token=event.token,
                replica_id=event.replica_id,
                fetch_offset=event.fetch_offset,
                high_watermark=event.high_watermark,
                deadline=now_ms + event.max_wait_ms,
            )
        )


def _refusal_of(raft: "Raft", epoch: int) -> Refusal | None:
    """Return the reason why this node does not answer a fetch in ``epoch``, or None if it leads that epoch."""
    if epoch < raft.epoch:
        return Refusal.FENCED_LEADER_EPOCH
    if epoch > raft.epoch:
        return Refusal.UNKNOWN_LEADER_EPOCH
    return None if isinstance(raft.role, Leader) else Refusal.NOT_LEADER


def on_snapshot_request(raft: "Raft", event: FetchSnapshotRequested, now_ms: int) -> None:
    refusal = _refusal_of(raft, event.epoch)
    if isinstance(raft.role, Leader) and refusal is None:
        raft.role.progress_of(event.replica_id, event.directory_id, raft.voters).last_fetch_ms = now_ms
    raft.out.send.append(
        AnswerFetchSnapshot(token=event.token, epoch=raft.epoch, leader_id=raft.leader_id, refusal=refusal)
    )


def on_flushed(raft: "Raft", event: LogFlushed, now_ms: int) -> None:
    raft.ledger.record_flush(event.end_offset)
    _advance_high_watermark(raft, now_ms)


def _record_fetch(raft: "Raft", leader: Leader, event: FetchRequested, now_ms: int) -> None:
    if event.replica_id == raft.settings.node_id:
        return
    progress = leader.progress_of(event.replica_id, event.directory_id, raft.voters)
    progress.record_fetch(fetch_offset=event.fetch_offset, leader_end_offset=raft.ledger.end_offset, now_ms=now_ms)
    _advance_high_watermark(raft, now_ms)


def _advance_high_watermark(raft: "Raft", now_ms: int) -> None:
    leader = raft.role
    if not isinstance(leader, Leader):
        return
    if raft.is_voter:
        leader.voters[raft.settings.node_id].end_offset = raft.ledger.flushed_offset
    candidate = majority_offset(progress.end_offset for progress in leader.voters.values())
    # Records of earlier epochs are committed only together with one of this epoch (Raft, section 5.4.2).
    if candidate <= leader.epoch_start_offset or candidate <= raft.high_watermark:
        return
    raft.raise_high_watermark(candidate)
    _serve_parked(raft, leader, lambda fetch: fetch.high_watermark < raft.high_watermark)
    voter_changes.commit(raft, leader, now_ms)


def _serve_parked(raft: "Raft", leader: Leader, ready: Callable[[ParkedFetch], bool]) -> None:
    served = [fetch for fetch in leader.parked if ready(fetch)]
    leader.parked = [fetch for fetch in leader.parked if not ready(fetch)]
    for fetch in served:
        _answer_fetch(raft, fetch.token, fetch.fetch_offset)


def answer_parked(raft: "Raft", leader: Leader, now_ms: int) -> None:
    _serve_parked(raft, leader, lambda fetch: now_ms >= fetch.deadline)


def _answer_fetch(
    raft: "Raft",
    token: int,
    from_offset: int,
    *,
    diverging: tuple[int, int] | None = None,
    snapshot: SnapshotId | None = None,
) -> None:
    raft.out.send.append(
        AnswerFetch(
            token=token,
            epoch=raft.epoch,
            leader_id=raft.leader_id,
            from_offset=from_offset,
            upper=from_offset if diverging or snapshot else raft.ledger.end_offset,
            high_watermark=raft.leader_high_watermark,
            diverging=diverging,
            snapshot=snapshot,
        )
    )


def refuse_fetch(raft: "Raft", token: int, refusal: Refusal) -> None:
    raft.out.send.append(AnswerFetch(token=token, epoch=raft.epoch, leader_id=raft.leader_id, refusal=refusal))
