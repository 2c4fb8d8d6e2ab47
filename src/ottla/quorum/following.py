"""The part of the Raft machine that follows a leader: fetch the log or a snapshot, truncate what the leader does not
have, and tell the leader about this node.

A node that is no voter follows, too. If it knows no leader, it asks its first contacts and the voters, one by one.
"""

from typing import TYPE_CHECKING

from ottla.quorum import catching_up, leader_crash
from ottla.quorum.effects import (
    SendAddVoter,
    SendFetch,
    SendFetchSnapshot,
    SendRemoveVoter,
    SendUpdateVoter,
    SnapshotPart,
    VoterRequest,
)
from ottla.quorum.events import FetchAnswered, FetchFailed, FetchSnapshotAnswered, Stalled, VoterUpdated
from ottla.quorum.roles import Download, Follower, Resigned, Unattached

if TYPE_CHECKING:
    from ottla.quorum.raft import Raft


def on_fetch_failed(raft: "Raft", event: FetchFailed, now_ms: int) -> None:
    if event.connection_refused:
        leader_crash.record_refusal(raft, event.sender, now_ms)
    raft.fetch_in_flight_until = None
    raft.fetch_retry_at = now_ms + raft.settings.retry_backoff_ms


def on_stalled(raft: "Raft", event: Stalled, now_ms: int) -> None:
    """Extend the fetch deadline: a follower's own delay says nothing about its leader."""
    if isinstance(raft.role, Follower):
        extended = raft.role.fetch_deadline + event.duration_ms
        raft.role.fetch_deadline = min(extended, now_ms + raft.settings.fetch_timeout_ms)


def on_fetch_answer(raft: "Raft", event: FetchAnswered, now_ms: int) -> None:
    follower = _follower_after(raft, event, now_ms)
    if follower is None or event.refused:
        return
    catching_up.record_answer(raft, follower, event)
    follower.has_fetched = True
    follower.leader_high_watermark = event.high_watermark
    follower.fetch_deadline = now_ms + raft.settings.fetch_timeout_ms
    leader_crash.record_answer(raft, follower)
    if (event.fetch_offset, event.last_fetched_epoch) != (raft.ledger.end_offset, raft.ledger.last_epoch):
        return
    if event.snapshot is not None:
        if event.snapshot.end_offset > raft.high_watermark:
            follower.download = Download(snapshot=event.snapshot)
    elif event.diverging is not None:
        _truncate_to_common(raft, event.diverging)
    else:
        for batch in event.batches:
            raft.append(batch.record_count, batch.payload, epoch=batch.epoch, quorum=batch.quorum)
        # The next fetch reports these records as flushed; the shell flushes them before it sends that fetch.
        raft.ledger.record_flush(raft.ledger.end_offset)
        raft.out.flush = bool(event.batches)
        committed = min(event.high_watermark, raft.ledger.end_offset)
        if committed > raft.high_watermark:
            raft.raise_high_watermark(committed)


def on_snapshot_answer(raft: "Raft", event: FetchSnapshotAnswered, now_ms: int) -> None:
    follower = _follower_after(raft, event, now_ms)
    if follower is None or follower.download is None:
        return
    follower.fetch_deadline = now_ms + raft.settings.fetch_timeout_ms
    leader_crash.record_answer(raft, follower)
    download = follower.download
    if event.refused:
        # The leader may have a newer snapshot, which it names in its answer to the next fetch.
        follower.download = None
    elif (event.snapshot, event.position) == (download.snapshot, download.position):
        _take_snapshot_part(raft, follower, download, event)


def _follower_after(raft: "Raft", event: FetchAnswered | FetchSnapshotAnswered, now_ms: int) -> Follower | None:
    """Return the role if the answer came from the leader that this node follows."""
    raft.fetch_in_flight_until = None
    raft.fetch_retry_at = now_ms + (raft.settings.retry_backoff_ms if event.refused else 0)
    if raft.learn(event.epoch, event.leader_id, now_ms) or event.request_epoch != raft.epoch:
        return None
    role = raft.role
    return role if isinstance(role, Follower) and event.sender == role.leader_id else None


def _take_snapshot_part(raft: "Raft", follower: Follower, download: Download, event: FetchSnapshotAnswered) -> None:
    snapshot, position = download.snapshot, download.position
    download.position += len(event.data)
    last = download.position >= event.size
    raft.out.snapshot = SnapshotPart(snapshot=snapshot, position=position, data=event.data, last=last)
    if last:
        follower.download = None
        raft.ledger.restart_from(snapshot)
        raft.raise_high_watermark(snapshot.end_offset)


def _truncate_to_common(raft: "Raft", diverging: tuple[int, int]) -> None:
    epoch, end_offset = diverging
    _, local_end = raft.ledger.end_offset_for(epoch)
    target = min(end_offset, local_end)
    assert target >= raft.high_watermark, "committed records never diverge"
    if target < raft.ledger.end_offset:
        raft.ledger.truncate_to(target)
        raft.history.truncate_to(target)
        raft.out.truncate_to = target


# --- requests to the leader -------------------------------------------------------------------------------------------


def drive(raft: "Raft", now_ms: int) -> None:
    """Send the requests that are due."""
    node_id = target(raft)
    if node_id is None:
        return
    if isinstance(raft.role, Follower) and now_ms >= raft.role.report_at:
        raft.role.report_at = now_ms + raft.settings.fetch_timeout_ms
        report = _report(raft, raft.role)
        if report is not None:
            raft.out.send.append(report)
    if raft.fetch_in_flight_until is not None or now_ms < raft.fetch_retry_at:
        return
    raft.fetch_in_flight_until = now_ms + raft.settings.request_timeout_ms
    download = raft.role.download if isinstance(raft.role, Follower) else None
    if download is not None:
        raft.out.send.append(
            SendFetchSnapshot(to=node_id, epoch=raft.epoch, snapshot=download.snapshot, position=download.position)
        )
        return
    raft.out.send.append(
        SendFetch(
            to=node_id,
            epoch=raft.epoch,
            fetch_offset=raft.ledger.end_offset,
            last_fetched_epoch=raft.ledger.last_epoch,
            high_watermark=raft.high_watermark,
        )
    )


def target(raft: "Raft") -> int | None:
    """Return the node from which this one fetches: a leader, or any node that may know the leader."""
    match raft.role:
        case Follower() as follower:
            return follower.leader_id
        case Unattached() | Resigned() if not raft.is_voter:
            own = raft.settings.node_id
            # All the configured contacts may have been replaced since they were configured.
            known = (*raft.settings.contacts, *(voter for voter in raft.voters.ids if voter != own))
            return known[raft.rng.randrange(len(known))] if known else None
        case _:
            return None


def _report(raft: "Raft", follower: Follower) -> VoterRequest | None:
    """Return the request by which this node joins the voters, or tells them its endpoints, if one is necessary."""
    own, leader_id = raft.settings.own, follower.leader_id
    if not own.endpoints or own.directory_id is None:
        return None
    if raft.is_voter:
        if raft.history.kraft_version == 0:
            is_known = follower.has_reported
        else:
            is_known = raft.voters.get(own.node_id) == own
        return None if is_known else SendUpdateVoter(to=leader_id, epoch=raft.epoch, voter=own)
    if not (raft.settings.auto_join and raft.may_join) or raft.history.kraft_version == 0:
        return None
    former = raft.voters.get(own.node_id)
    if former is not None:
        return SendRemoveVoter(to=leader_id, voter=former)
    return SendAddVoter(to=leader_id, voter=own)


def on_voter_updated(raft: "Raft", event: VoterUpdated, _now_ms: int) -> None:
    if isinstance(raft.role, Follower) and (event.sender, event.epoch) == (raft.role.leader_id, raft.epoch):
        raft.role.has_reported = True
