"""The responses that combine several results. `tools/generate_console_types.py` writes their TypeScript types.

That tool follows the return annotations of the handlers, so a response has a type there only if its handler has one.
"""

from msgspec import Struct

from ottla.client import ScramCredential
from ottla.console.backends import Service
from ottla.console.lineage import Graph
from ottla.console.monitor.groups import GroupSummary
from ottla.console.monitor.history import Series
from ottla.console.monitor.topics import PartitionSummary, TopicSummary
from ottla.console.records.decoder import DecodedRecord
from ottla.console.records.reading import KeyAccess
from ottla.formats.display.dead_letters import DeadLetterRow
from ottla.operations.rows import BrokerRow, ClusterInfo, ConfigEntry, GroupDescription, LogDirRow, SeekRow


class CurrentUser(Struct, frozen=True, kw_only=True):
    """``principal`` is its name in ACLs. Only a session of single sign-on has a logout."""

    name: str
    principal: str | None
    can_log_out: bool


class About(Struct, frozen=True, kw_only=True):
    """``services`` are those that are configured. ``standard_sql`` says whether its extra is installed."""

    version: str
    read_only: bool
    services: list[Service]
    standard_sql: bool
    user: CurrentUser | None


class Summary(Struct, frozen=True, kw_only=True):
    """The overview of a cluster. ``topics`` and ``partitions`` do not count internal ones."""

    cluster: ClusterInfo
    topics: int
    partitions: int
    groups: int
    rate: Series
    lag: Series
    size: Series
    busiest_topics: list[TopicSummary]
    lagging_groups: list[GroupSummary]


class BrokerList(Struct, frozen=True, kw_only=True):
    brokers: list[BrokerRow]
    directories: list[LogDirRow]


class ListedTopic(TopicSummary, frozen=True, kw_only=True, gc=False):
    """``cleanup_policy`` is None if the user may not read it, or no broker returns it in time."""

    cleanup_policy: str | None


class TopicDetail(Struct, frozen=True, kw_only=True):
    """``state_of`` is the service that keeps its state in the topic."""

    topic: TopicSummary
    partitions: list[PartitionSummary]
    rate: Series
    state_of: str | None


class ShownSetting(ConfigEntry, frozen=True, kw_only=True):
    """``readable`` is the value in a larger unit, such as ``7 days``."""

    readable: str | None


class Trimmed(Struct, frozen=True, kw_only=True):
    """The start offset of a partition before and after a trim. ``records`` is their difference, in offsets."""

    partition: int
    before: int
    after: int
    records: int


class RecordPage(Struct, frozen=True, kw_only=True):
    """``cursor`` continues after these records. ``scanned`` and ``remaining`` count offsets."""

    records: list[DecodedRecord]
    cursor: str
    end: str
    scanned: int
    remaining: int
    leaderless: list[int]
    key_access: KeyAccess | None


class GroupDetail(Struct, frozen=True, kw_only=True):
    group: GroupDescription
    lag: Series


class DeadLetterPage(Struct, frozen=True, kw_only=True):
    rows: list[DeadLetterRow]
    has_more: bool


class OffsetReset(Struct, frozen=True, kw_only=True):
    rows: list[SeekRow]
    warnings: list[str]


class RunningMove(Struct, frozen=True, kw_only=True):
    """A reassignment in progress. ``replicas`` includes those that are being added and removed."""

    topic: str
    partition: int
    replicas: list[int]
    adding: list[int]
    removing: list[int]
    bytes_to_copy: int
    bytes_copied: int


class MovesStarted(Struct, frozen=True, kw_only=True):
    started: int
    warnings: list[str]


class MovesCancelled(Struct, frozen=True, kw_only=True):
    cancelled: int
    warnings: list[str]


class LeadersElected(Struct, frozen=True, kw_only=True):
    elected: int
    warnings: list[str]


class User(Struct, frozen=True, kw_only=True):
    name: str
    credentials: list[ScramCredential]


class AclRow(Struct, frozen=True, kw_only=True):
    """The fields of the client's ``Acl``, which as a tuple would be a JSON array."""

    resource_type: str
    resource_name: str
    principal: str
    operation: str
    permission: str
    host: str
    pattern_type: str


class QuotaRow(Struct, frozen=True, kw_only=True):
    """A null name is the default entity of its type."""

    entity: dict[str, str | None]
    values: dict[str, float]


class LineageReport(Graph, frozen=True, kw_only=True):
    """``warnings`` name the services whose part is missing."""

    warnings: list[str]
