"""The config topic, in the format of Java's workers: the connectors, and what should happen to them.

Tasks have no configurations of their own here. Every worker derives their number from the connector's configuration.
Java's workers ignore the fields ``ottla.*``: the author, a revocation, the team and a restore, and the offsets topic
that a config provider has named.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct, field

from ottla.connect.api.connector_settings import OFFSETS_TOPIC
from ottla.connect.api.errors import ConfigError
from ottla.connect.config.connector_config import (
    ConnectorConfig,
    Restrictions,
    errors_in,
    masked,
    stored_secret_keys,
    task_count,
)
from ottla.connect.config.converter_settings import with_registry_url
from ottla.connect.runtime.stored_json import TaskId, json_record, read_value, set_or_delete
from ottla.connect.tasks.messages import Recapture
from ottla.masking.names import is_secret
from ottla.masking.records import DECLARED_FIELD
from ottla.masking.round_trip import restored
from ottla.model.machine import Decision
from ottla.services.http import HttpError
from ottla.services.topic_machine import TopicRecord

TargetState = Literal["STARTED", "PAUSED", "STOPPED"]
OTHER_KEYS: Final = ("task-", "commit-", "session-key")
"""Records of Java's workers that mean nothing here; they stay in the topic."""
_RESYNCS_KEPT: Final = 100


class Restart(Struct, frozen=True):
    """A request to restart tasks, and its offset in the topic."""

    offset: int
    only_failed: bool


class Author(Struct, frozen=True):
    """The user that changes a connector."""

    principal: str | None = None
    """None if its permissions cannot be checked later."""
    is_member: bool = False
    """True unless the user is an administrator."""


NO_AUTHOR: Final = Author()


class Stored(Struct, frozen=True):
    """The result of storing a configuration."""

    created: bool
    properties: dict[str, str]
    warnings: list[str]


class Configs:
    """Which connectors there are, and whether they should run."""

    def __init__(
        self,
        changed: Callable[[], None] = lambda: None,
        restrictions: Restrictions | None = None,
        registry_url: str | None = None,
    ) -> None:
        """``changed`` is called after each record. ``registry_url`` is the default of converters."""
        self.connectors: dict[str, dict[str, str]] = {}
        self.task_counts: dict[str, int] = {}
        self.resized_at: dict[str, int] = {}
        """For each connector, the offset of the record that gave it its present number of tasks."""
        self.fenced_counts: dict[str, int] = {}
        """For each source, the number of tasks since its producers were last fenced."""
        self.restarts: dict[tuple[str, int | None], Restart] = {}
        """By connector and task; None stands for all tasks."""
        self.log_levels: dict[str, tuple[int, str]] = {}
        """For each logger, the offset of the last request for all workers, and its level."""
        self.recaptured: tuple[str, Recapture] | None = None
        """The connector and the request, if the last record asks for a repair."""
        self.resyncs: dict[str, str] = {}
        """The IDs of the latest requests that sinks have served, each with why the table was not rebuilt, if so."""
        self.authors: dict[str, str] = {}
        """For a connector, the principal whose permissions are checked while it exists."""
        self.members: set[str] = set()
        """The connectors whose author has acted as a member of their team, not as an administrator."""
        self.teams: dict[str, str] = {}
        """For a connector, the team to which it is confined. That is decided when it is created, and never changes."""
        self.revoked: dict[str, str] = {}
        """For a connector, the reason of a pause for a permission that its author has lost."""
        self.restored: set[str] = set()
        """The connectors that have not been resumed since they were restored from a backup."""
        self.pinned_topics: dict[str, str] = {}
        """For a source whose offsets topic is a reference to a config provider, the topic that has its offsets."""
        self.offset = -1
        """Of the last record."""
        self._targets: dict[str, TargetState] = {}
        self._changed = changed
        self._restrictions = restrictions or Restrictions()
        self._registry_url = registry_url

    def find(self, name: str) -> dict[str, str]:
        """Return the configuration of a connector. Raises ``HttpError`` if there is none."""
        if name not in self.connectors:
            raise HttpError(404, f"Connector {name} not found")
        return self.connectors[name]

    def effective(self, name: str) -> dict[str, str]:
        """Return the configuration with which a connector runs. Raises ``HttpError`` if there is none.

        A new value of a config provider does not change its offsets topic, because the offsets would stay behind.
        """
        topic = self.pinned_topics.get(name)
        return self.find(name) if topic is None else self.find(name) | {OFFSETS_TOPIC: topic}

    def namespace_of(self, name: str) -> str | None:
        """Return the team of this worker with whose prefix a name starts."""
        team, dot, _ = name.partition(".")
        return team if dot and team in self._restrictions.teams else None

    def team_of(self, name: str) -> str | None:
        """Return the team of a connector, or the one that it would get. One that is older than the team has none."""
        return self.teams.get(name) if name in self.connectors else self.namespace_of(name)

    def require_team(self, name: str) -> None:
        """Raise ``HttpError`` if a connector runs with the worker's credentials."""
        if self.team_of(name) is None:
            raise HttpError(403, f"not authorized: {name} is older than its team, and belongs to the administrators")

    def target(self, name: str) -> TargetState:
        return self._targets.get(name, "STARTED")

    def tasks(self, name: str) -> list[TaskId]:
        return [TaskId(name, task) for task in range(self.task_counts.get(name, 0))]

    def put(
        self,
        name: str,
        config: Mapping[str, Any],
        *,
        new: bool = False,
        state: TargetState | None = None,
        author: Author = NO_AUTHOR,
        keeps_pin: bool = False,
    ) -> Decision[TopicRecord, Stored]:
        """Create or change a connector. Raises ``HttpError``.

        A caller that has not moved the offsets sets ``keeps_pin``: an unchanged reference then keeps its topic.
        """
        if author.is_member:
            self.require_team(name)
        if new and name in self.connectors:
            raise HttpError(409, f"Connector {name} already exists")
        if not name.strip() or not name.isprintable():
            raise HttpError(400, f"{name!r} is not a valid connector name: it is empty or has control characters")
        try:
            properties = restored(texts(config), self.connectors.get(name, {}))
        except ValueError as error:
            raise HttpError(400, str(error)) from None
        given = properties.setdefault("name", name)
        if given != name:
            raise HttpError(
                400, f"Connector name configuration ({given}) doesn't match connector name in the URL ({name})"
            )
        parsed = self.validate(properties)
        self._check_task_limit(name, properties)
        written, topic = properties.get(OFFSETS_TOPIC), parsed.text.get(OFFSETS_TOPIC)
        provided_topic = topic if parsed.connector.kind == "source" and topic != written else None
        if provided_topic is not None and keeps_pin and self._has_offsets_setting(name, written):
            provided_topic = self.pinned_topics.get(name, provided_topic)
        records = [self._connector_record(name, properties, author, provided_topic)]
        if state is not None:
            # Before the configuration: no worker may start the connector in between.
            records.insert(0, _target_record(name, state))
        stored = Stored(name not in self.connectors, properties, parsed.warnings)
        return Decision(records=tuple(records), response=stored)

    def change(
        self, name: str, changes: Mapping[str, Any], author: Author = NO_AUTHOR
    ) -> Decision[TopicRecord, Stored]:
        """Change some settings of a connector; those that become None are removed. Raises ``HttpError``."""
        # A member of a team cannot read the stored secrets, so it must not redirect them either.
        current = masked(self.find(name)) if author.is_member else self.find(name)
        merged = {**current, **changes}
        return self.put(name, {key: value for key, value in merged.items() if value is not None}, author=author)

    def pin_topic(self, name: str, reference: str, topic: str) -> Decision[TopicRecord, bool]:
        """Store the topic that a reference names, if the source still has that reference and no pinned topic."""
        if name in self.pinned_topics or not self._has_offsets_setting(name, reference):
            return Decision(response=False)
        author = Author(self.authors.get(name), name in self.members)
        return _written(self._connector_record(name, self.find(name), author, topic))

    def delete(self, name: str) -> Decision[TopicRecord, bool]:
        self.find(name)
        return _written(json_record(f"connector-{name}", None), json_record(f"target-state-{name}", None))

    def set_target(self, name: str, state: TargetState, author: Author = NO_AUTHOR) -> Decision[TopicRecord, bool]:
        """Pause, stop or resume a connector. A revoked one gets ``author`` when it is resumed."""
        config, revocation = self.find(name), self.revoked.get(name)
        if state == "STARTED" and revocation is not None:
            record = self._connector_record(name, config, author, self.pinned_topics.get(name))
            return _written(record, _target_record(name, state))
        return _written(_target_record(name, state, revocation, restored=state != "STARTED" and name in self.restored))

    def revoke(self, name: str, author: str, reason: str) -> Decision[TopicRecord, bool]:
        """Pause a connector if it still has this author. One that is stopped stays so."""
        if self.authors.get(name) != author or name in self.revoked:
            return Decision(response=False)
        return _written(self._pause_record(name, reason, restored=name in self.restored))

    def pause_restored(self) -> list[TopicRecord]:
        """Return the records that keep all connectors of a restored cluster from running."""
        return [self._pause_record(name, self.revoked.get(name), restored=True) for name in self.connectors]

    def _connector_record(
        self, name: str, properties: dict[str, str], author: Author, provided_topic: str | None
    ) -> TopicRecord:
        passwords = tuple(key for key in stored_secret_keys(properties) if not is_secret(key))
        stored = _Properties(
            properties, author.principal, author.is_member, self.team_of(name), passwords, provided_topic
        )
        return json_record(f"connector-{name}", stored)

    def _has_offsets_setting(self, name: str, value: str | None) -> bool:
        return self.connectors.get(name, {}).get(OFFSETS_TOPIC) == value

    def _check_task_limit(self, name: str, properties: Mapping[str, str]) -> None:
        team = self._restrictions.of_team(self.team_of(name)).team
        if team is None:
            return
        others = sum(
            self.task_counts[other] for other, owner in self.teams.items() if owner == team.name and other != name
        )
        count = task_count(properties)
        if count > self.task_counts.get(name, 0) and others + count > team.tasks_max:
            limit = f"{team.setting('tasks.max')} is {team.tasks_max}"
            raise HttpError(400, f"The team's connectors would have {others + count} tasks, and {limit}")

    def _pause_record(self, name: str, revocation: str | None, *, restored: bool) -> TopicRecord:
        state: TargetState = "STOPPED" if self.target(name) == "STOPPED" else "PAUSED"
        return _target_record(name, state, revocation, restored=restored)

    def restart(self, name: str, *, only_failed: bool, task: int | None = None) -> Decision[TopicRecord, bool]:
        """Ask the workers to restart a connector's tasks, or one of them."""
        self.find(name)
        return _written(json_record(f"restart-connector-{name}", _RestartRequest(True, only_failed, task)))

    def recapture(self, name: str, request: Recapture) -> Decision[TopicRecord, bool]:
        """Ask the worker that has a source's task to pass a repair on. The tombstone is for compaction."""
        self.find(name)
        return _written(json_record(f"recapture-{name}", request), json_record(f"recapture-{name}", None))

    def record_resync(self, request: Recapture, refusal: str) -> Decision[TopicRecord, bool]:
        """Tell the worker that has sent a request to a sink's task that it was served."""
        return _written(
            json_record(f"resynced-{request.id}", _Resync(refusal)), json_record(f"resynced-{request.id}", None)
        )

    def record_fencing(self, name: str, count: int) -> Decision[TopicRecord, bool]:
        """Record that a source's earlier producers are fenced, and that ``count`` tasks may start."""
        return _written(json_record(f"tasks-fencing-{name}", _Fencing(count)))

    def set_log_level(self, logger: str, level: str) -> Decision[TopicRecord, bool]:
        return _written(json_record(f"logger-cluster-{logger}", _Level(level)))

    def apply(self, record: TopicRecord, offset: int) -> None:
        """Fold one record of the topic. Raises ``ValueError`` for one that is not understood."""
        self.offset = offset
        self.recaptured = None
        key = record.key.decode()
        if (name := key.removeprefix("connector-")) != key:
            stored = read_value(record, _Properties)
            self._set_connector(name, None if stored is None else texts(stored.properties))
            set_or_delete(self.authors, name, stored and stored.author)
            set_or_delete(self.teams, name, stored and stored.team)
            set_or_delete(self.pinned_topics, name, stored and stored.provided_topic)
            self.members.discard(name)
            if stored is not None and stored.is_member:
                self.members.add(name)
        elif (name := key.removeprefix("target-state-")) != key:
            target = read_value(record, _Target)
            set_or_delete(self._targets, name, target and (target.newer or target.state))
            set_or_delete(self.revoked, name, target and target.revocation)
            self.restored.discard(name)
            if target is not None and target.restored:
                self.restored.add(name)
        elif (name := key.removeprefix("restart-connector-")) != key:
            if request := read_value(record, _RestartRequest):
                self.restarts[name, request.task] = Restart(offset, request.only_failed)
        elif (name := key.removeprefix("recapture-")) != key:
            recapture = read_value(record, Recapture)
            self.recaptured = None if recapture is None else (name, recapture)
        elif (request_id := key.removeprefix("resynced-")) != key:
            self._note_resync(request_id, read_value(record, _Resync))
        elif (name := key.removeprefix("tasks-fencing-")) != key:
            fencing = read_value(record, _Fencing)
            set_or_delete(self.fenced_counts, name, fencing and fencing.task_count)
        elif (name := key.removeprefix("logger-cluster-")) != key:
            level = read_value(record, _Level)
            set_or_delete(self.log_levels, name, level and (offset, level.level))
        elif not key.startswith(OTHER_KEYS):
            raise ValueError(f"unknown key {key!r}")
        self._changed()

    def _note_resync(self, request_id: str, resync: "_Resync | None") -> None:
        if resync is not None:
            self.resyncs = dict([*self.resyncs.items(), (request_id, resync.refusal)][-_RESYNCS_KEPT:])

    def _set_connector(self, name: str, config: dict[str, str] | None) -> None:
        count = None if config is None else task_count(config)
        if count != self.task_counts.get(name):
            set_or_delete(self.resized_at, name, count and self.offset)
        set_or_delete(self.connectors, name, config)
        set_or_delete(self.task_counts, name, count)

    def validate(self, properties: Mapping[str, str]) -> ConnectorConfig:
        """Return a configuration in parsed form. Raises ``HttpError`` with its errors."""
        properties = with_registry_url(properties, self._registry_url)
        try:
            config = ConnectorConfig(properties, self._restrictions.of_team(self.team_of(properties["name"])))
            errors = config.errors
        except ConfigError as error:
            errors = errors_in(error)
        if errors:
            listed = "\n".join(map(str, errors))
            raise HttpError(
                400, f"Connector configuration is invalid and contains the following {len(errors)} error(s):\n{listed}"
            )
        return config


class _Properties(Struct, omit_defaults=True):
    properties: dict[str, Any]
    author: str | None = field(default=None, name="ottla.author")
    is_member: bool = field(default=False, name="ottla.author.is.member")
    team: str | None = field(default=None, name="ottla.team")
    passwords: tuple[str, ...] = field(default=(), name=DECLARED_FIELD)
    provided_topic: str | None = field(default=None, name="ottla.offsets.topic")


class _Resync(Struct):
    refusal: str


class _Target(Struct, omit_defaults=True):
    state: TargetState
    newer: TargetState | None = field(default=None, name="state.v2")
    """Workers before 3.5 know no STOPPED and read ``state``."""
    revocation: str | None = field(default=None, name="ottla.revocation")
    restored: bool = field(default=False, name="ottla.restored")


class _RestartRequest(Struct, rename="kebab", omit_defaults=True):
    include_tasks: bool
    only_failed: bool
    task: int | None = None
    """Java's workers ignore this; they forward the restart of one task over HTTP."""


class _Fencing(Struct, rename="kebab"):
    task_count: int


class _Level(Struct):
    level: str


def texts(config: Mapping[str, Any]) -> dict[str, str]:
    """Return settings as texts, as Java's workers do; those that are None are left out. Raises ``ValueError``."""
    written = {}
    for key, value in config.items():
        if key == "config" and isinstance(value, dict):
            raise ValueError('send only the object in "config"; the whole body is for POST /connectors')
        if isinstance(value, dict | list):
            raise ValueError(f"{key}: the value must be a string")
        if value is not None:
            written[key] = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    return written


def _target_record(
    name: str, state: TargetState, revocation: str | None = None, *, restored: bool = False
) -> TopicRecord:
    target = _Target("PAUSED" if state == "STOPPED" else state, state, revocation, restored)
    return json_record(f"target-state-{name}", target)


def _written(*records: TopicRecord) -> Decision[TopicRecord, bool]:
    return Decision(records=records, response=True)
