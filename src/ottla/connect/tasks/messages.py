"""What a Connect worker and a task in a worker process say to each other."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api.context import WaitKind
from ottla.connect.api.findings import Finding
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.config.connector_config import Restrictions
from ottla.connect.config.teams import Team
from ottla.connect.config.worker_settings import WorkerSettings
from ottla.services.topic_machine import TopicRecord

ENTRY_POINT: Final = "ottla.connect.tasks.job:run_task"
PREFLIGHT_ENTRY_POINT: Final = "ottla.connect.tasks.preflight:run_preflight"
RECAPTURE_PARTITION: Final = {"ottla": "repair"}


class TaskSpecification(Struct, frozen=True, kw_only=True):
    """A task, and the settings that it gets from its worker."""

    name: str
    task: int
    task_count: int
    config: dict[str, str]
    clients: ConnectorClients
    allowed_directories: tuple[str, ...]
    providers: dict[str, str]
    override_policy: str
    team: Team | None
    group_id: str
    offsets_topic: str
    offsets_replicas_max: int
    call_timeout_ms: int
    has_author: bool = False
    """If so, the task reports its ``Usage`` of the author's quotas."""

    @property
    def restrictions(self) -> Restrictions:
        directories = AllowedDirectories(tuple(map(Path, self.allowed_directories)))
        return Restrictions(
            directories=directories if self.team is None else self.team.allowed_directories,
            providers=self.providers,
            override_policy=self.override_policy,
            team=self.team,
        )


def task_specification(
    settings: WorkerSettings, name: str, config: Mapping[str, str], task: int = 0, task_count: int = 1
) -> TaskSpecification:
    """Return what a worker with these settings gives to a task."""
    return TaskSpecification(
        name=name,
        task=task,
        task_count=task_count,
        config=dict(config),
        clients=settings.connector_clients,
        allowed_directories=tuple(map(str, settings.restrictions.directories.directories)),
        providers=dict(settings.restrictions.providers),
        override_policy=settings.restrictions.override_policy,
        team=settings.restrictions.team,
        group_id=settings.group_id,
        offsets_topic=settings.offsets_topic,
        offsets_replicas_max=settings.offsets_replicas_max or settings.replicas_max,
        call_timeout_ms=settings.call_timeout_ms,
    )


class PreflightSpecification(Struct, frozen=True):
    """A connector whose other system is to be checked."""

    task: TaskSpecification
    offsets: list[dict[str, Any]]
    """Those that are stored under its name, as the REST API has them."""


class PreflightReport(Struct, frozen=True, kw_only=True):
    """The result of a check, and the response of the REST API."""

    checked: bool
    """False if the connector has no such check."""
    findings: list[Finding] = []
    tables: list[tuple[str, str]] = []
    """The schemas and names of the tables that a change-capture source would read, or that a JDBC sink finds."""
    table_filter: int | None = None
    """What the offset of a change-capture source has in this field once it has queued those tables."""


class FenceRequest(Struct, frozen=True, tag=True):
    """Asks to fence the producers of the connector's tasks if their number has changed."""


class OffsetsRequest(Struct, frozen=True, tag=True):
    """Asks for the offsets of a source, once all transactions of its earlier runs have ended."""


class OffsetsCopy(Struct, frozen=True, tag=True):
    """Asks to write offsets of a source with its own topic to the worker's topic too."""

    records: list[TopicRecord]


class TakeoverRequest(Struct, frozen=True, tag=True):
    """Asks to leave the offsets of a sink task to this run."""


class LevelsRequest(Struct, frozen=True, tag=True):
    """Asks for the log levels that were set over the REST API."""


class Progress(Struct, frozen=True, tag=True):
    """The task is running. The text has no secrets."""

    waiting_for: str | None = None
    topics: tuple[str, ...] = ()
    """Those that it has written or read since its last message."""
    has_committed: bool = False
    """Whether this run has committed an offset."""
    wait_kind: WaitKind = "warning"
    dropped: dict[str, int] = {}
    """The records that this run has not delivered, by reason."""
    task_config: dict[str, str] | None = None
    """The settings that the task has derived, if they have changed since its last message."""


class Failed(Struct, frozen=True, tag=True, kw_only=True):
    """The task has failed. The texts have no secrets."""

    reason: str
    stack: str | None = None
    permanent: bool = False
    dropped: dict[str, int] = {}
    """As in ``Progress``, up to the last commit. The last periodic report may be seconds older."""


class RecapturedTable(Struct, frozen=True):
    """A table that a change-capture task has to backfill."""

    namespace: str
    name: str
    condition: str | None = None
    has_stale_keys: bool = True
    """Workers of 0.4.0 require these two fields. With their defaults, those emit all rows and delete stale keys."""
    only_differences: bool = False
    """Whether to leave out the rows that the topic has already."""
    topic: str | None = None
    """For a sink, which builds the table of this topic anew."""


class Recapture(Struct, frozen=True, tag=True):
    """Asks a source's task for a repair. It commits the ``id`` under ``RECAPTURE_PARTITION`` to accept it."""

    id: str
    table: RecapturedTable


class RecaptureCall(Struct, frozen=True, array_like=True, tag=True):
    """Carries a ``Recapture`` to a task."""

    request: Recapture


class CountsRequest(Struct, frozen=True, array_like=True, tag=True):
    """Asks a task for its ``Counts``."""


class Counts(Struct):
    """What a task has done since its run began."""

    read: int = 0
    """Records that a source has polled, or a sink has consumed."""
    written: int = 0
    """Records that have passed the transforms and were sent to Kafka, or were put into the sink."""
    skipped: int = 0
    retries: int = 0


TaskMessage = FenceRequest | OffsetsRequest | OffsetsCopy | TakeoverRequest | LevelsRequest | Progress | Failed
