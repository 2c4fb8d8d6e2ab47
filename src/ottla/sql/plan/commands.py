"""The records of the command topic (docs/design/sql.md#stored-plans). This is a storage format.

A command has the text of its statement, and the change that the statement was resolved to. A new field needs a default
that keeps the behaviour of stored commands; any other change needs a new ``COMMAND_VERSION``.
"""

from typing import Final, Literal

import msgspec
from msgspec import Raw, Struct

from ottla.formats.types.model import DataType
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.steps import PLAN_VERSION, Plan

TEXT_VERSION: Final = 18
"""Of the commands that have only their text."""
COMMAND_VERSION: Final = 19

QueryKind = Literal["CSAS", "CTAS", "CST", "INSERTQUERY"]
"""CREATE STREAM AS SELECT, CREATE TABLE AS SELECT, CREATE SOURCE TABLE, or INSERT INTO ... SELECT."""


class _Stored(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class Definition(_Stored, frozen=True, kw_only=True):
    """A stream or table, with the statement that has created it."""

    relation: Relation
    text: str
    query_id: str | None = None
    """The query that was created with it, and is dropped with it."""
    renamed_topics: dict[str, str] = {}
    """After a recomputation, the topics that are written in place of those that ``text`` names."""


class Query(_Stored, frozen=True, kw_only=True):
    """A persistent query."""

    id: str
    kind: QueryKind
    application: str
    """The end of its application id, which names its group, its internal topics and its state directory."""
    text: str
    plan: Plan
    sink: Relation | None = None
    """None if it only materializes a source table."""
    replicas: int | None = None
    """Of its internal topics, if its statement has set them."""
    settings: dict[str, str] = {}
    """The streams properties of its statement."""

    @property
    def reads(self) -> list[str]:
        return [source.name for source in self.plan.sources]

    @property
    def topics(self) -> set[str]:
        """The topics that it reads and writes, without its internal ones."""
        written = (None if self.sink is None else self.sink.topic, self.plan.late_topic)
        return {*(source.topic for source in self.plan.sources), *filter(None, written)}

    @property
    def flows(self) -> set[tuple[str, str]]:
        """Each topic that it reads, with the topic of its result."""
        return set() if self.sink is None else {(source.topic, self.sink.topic) for source in self.plan.sources}


class Replacement(_Stored, frozen=True, kw_only=True):
    """A query of a recomputation."""

    query: Query
    definition: Definition | None = None
    """It takes effect at the switch. An INSERT INTO has none."""
    replaces: str | None = None
    """The id of the old query, unless that was terminated."""
    keeps_author: bool = False
    """It runs with the permissions of the old query, and not with those of the user of RECOMPUTE."""
    properties: dict[str, str] = {}
    """As those of ``Command``."""


class Recomputation(_Stored, frozen=True, kw_only=True):
    """New queries that compute a result and its dependants again (docs/design/sql.md#recomputation)."""

    replacements: tuple[Replacement, ...]
    """Each follows those whose results it reads."""
    created_topics: tuple[str, ...] = ()
    """They are deleted if it is cancelled."""

    @property
    def id(self) -> str:
        """The id of its first query."""
        return self.replacements[0].query.id

    @property
    def queries(self) -> list[Query]:
        return [replacement.query for replacement in self.replacements]

    @property
    def names(self) -> list[str]:
        """The streams and tables that it computes."""
        return [each.definition.relation.name for each in self.replacements if each.definition is not None]


class Change(_Stored, frozen=True, kw_only=True):
    """What a statement does to the catalog."""

    message: str
    definition: Definition | None = None
    query: Query | None = None
    """It is started, in place of any query with its id."""
    dropped: str | None = None
    terminated: tuple[str, ...] = ()
    paused: tuple[str, ...] = ()
    resumed: tuple[str, ...] = ()
    types: dict[str, DataType | None] = {}
    """None drops a type."""
    author: str | None = None
    """The principal whose permissions ``query`` needs from now on, or the revoked query in ``resumed``."""
    revocation: str | None = None
    """The permission that the author of the query in ``paused`` has lost, as a message."""
    recomputation: Recomputation | None = None
    """Its queries are started beside the old ones. To terminate one of them cancels it."""
    switched: str | None = None
    """The id of a recomputation that has caught up."""

    @property
    def started(self) -> list[Query]:
        """The queries that it starts."""
        if self.recomputation is not None:
            return self.recomputation.queries
        return [] if self.query is None else [self.query]


class Command(Struct, frozen=True, kw_only=True):
    """The part of a command that every version has."""

    statement: str
    version: int = TEXT_VERSION
    follows: int | None = None
    """The offset of the last command that it was checked against. It is void if another one comes between."""
    token: str = ""
    """By this its writer recognizes it."""
    change: Raw = Raw(b"null")
    user: str | None = None
    """The principal that has sent the statement. Earlier releases ignore it here, and would reject it in ``change``."""
    restricted: bool = False
    """True if that user is not an administrator, so that its query may use only the schemas that it may read."""
    properties: dict[str, str] | None = None
    """Those with which its query was planned, besides the query's ``settings``. Earlier releases have stored none."""
    deleted_topic: str | None = None
    """That of DROP ... DELETE TOPIC."""

    def resolved(self) -> Change:
        """Return the change. Raises ``ValueError`` if this release cannot read it."""
        if self.version != COMMAND_VERSION:
            raise ValueError(f"it has version {self.version}, and this release reads up to {COMMAND_VERSION}")
        change = msgspec.json.decode(self.change, type=Change)
        for query in change.started:
            if (version := query.plan.version) > PLAN_VERSION:
                raise ValueError(f"its plan has version {version}, and this release reads up to {PLAN_VERSION}")
        return change


def encode_command(
    text: str,
    change: Change,
    follows: int,
    token: str,
    user: str | None = None,
    *,
    restricted: bool = False,
    properties: dict[str, str] | None = None,
    deleted_topic: str | None = None,
) -> bytes:
    resolved = Raw(msgspec.json.encode(change))
    return msgspec.json.encode(
        Command(
            statement=text,
            version=COMMAND_VERSION,
            follows=follows,
            token=token,
            change=resolved,
            user=user,
            restricted=restricted,
            properties=properties,
            deleted_topic=deleted_topic,
        )
    )
