"""The records about the quorum itself, as they are in the metadata log, in snapshots and in requests (KIP-853)."""

from collections.abc import Iterable, Sequence
from typing import Protocol

from ottla.model import Uuid
from ottla.quorum.voters import QuorumRecords, Voter, VoterEndpoint, VoterSet
from ottla.records.control import ControlMessage
from ottla.wire.messages import voters_record
from ottla.wire.messages.kraft_version_record import KRaftVersionRecord
from ottla.wire.messages.voters_record import VotersRecord


class NamedAddress(Protocol):
    """A listener in a message."""

    @property
    def name(self) -> str: ...

    @property
    def host(self) -> str: ...

    @property
    def port(self) -> int: ...


def endpoints_in(listeners: Iterable[NamedAddress]) -> tuple[VoterEndpoint, ...]:
    return tuple(VoterEndpoint(one.name, one.host, one.port) for one in listeners)


def directory_in(directory_id: Uuid) -> Uuid | None:
    """Return the directory that a message names. Zero means that it names none."""
    return None if directory_id == Uuid.ZERO else directory_id


def to_messages(records: QuorumRecords) -> list[ControlMessage]:
    """Return the control records, in the order of Apache Kafka."""
    messages: list[ControlMessage] = []
    if records.kraft_version is not None:
        messages.append(KRaftVersionRecord(version=0, kraft_version=records.kraft_version))
    if records.voters is not None:
        messages.append(VotersRecord(version=0, voters=[_to_message(voter) for voter in records.voters]))
    return messages


def from_messages(messages: Sequence[object]) -> QuorumRecords | None:
    """Return the records about the quorum among these control records, or None if there are none."""
    kraft_version, voters = None, None
    for message in messages:
        match message:
            case KRaftVersionRecord():
                kraft_version = message.kraft_version
            case VotersRecord():
                voters = VoterSet(tuple(_from_message(voter) for voter in message.voters))
    if kraft_version is None and voters is None:
        return None
    return QuorumRecords(kraft_version=kraft_version, voters=voters)


def _to_message(voter: Voter) -> voters_record.Voter:
    return voters_record.Voter(
        voter_id=voter.node_id,
        voter_directory_id=voter.directory_id or Uuid.ZERO,
        endpoints=[voters_record.Endpoint(name=one.name, host=one.host, port=one.port) for one in voter.endpoints],
        kraft_version_feature=voters_record.KRaftVersionFeature(
            min_supported_version=voter.lowest, max_supported_version=voter.highest
        ),
    )


def _from_message(voter: voters_record.Voter) -> Voter:
    return Voter(
        node_id=voter.voter_id,
        directory_id=directory_in(voter.voter_directory_id),
        endpoints=endpoints_in(voter.endpoints),
        lowest=voter.kraft_version_feature.min_supported_version,
        highest=voter.kraft_version_feature.max_supported_version,
    )
