"""The stored plan of a query: a tree of steps, with the names and layouts of all its stores and internal topics.

A step produces records with a key and a row. The key is a sequence of the key columns' values, None for no key, or a
``Windowed`` of that. The row has every column that later steps use, copies of key columns included; None is a record
without a value, which in a table deletes its key. Expressions refer to the row of the step's input by index.

This is a storage format. A new field needs a default that keeps the behaviour of stored plans; any other change needs
a new ``PLAN_VERSION``.
"""

from collections.abc import Iterator
from typing import Final, Literal

from msgspec import Struct

from ottla.sql.plan.ir import AggregateCall, Expression, TableCall
from ottla.sql.plan.relation import Calendar, Column, Format, KeyWindow, Relation

PLAN_VERSION: Final = 1
Ranking = Literal["ROW_NUMBER", "RANK", "DENSE_RANK"]
RANKINGS: Final[tuple[Ranking, ...]] = ("ROW_NUMBER", "RANK", "DENSE_RANK")
CURRENT_CLAUSE: Final = "FOR SYSTEM_TIME AS OF PROCTIME()"
"""How a statement asks for ``Join.current``."""
JOIN_GRACE: Final = "ottla.join.grace.ms"
"""The property that sets ``Join.grace_ms``."""
JOIN_GRACE_MS: Final = 24 * 3_600_000


class _Stored(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class KeyLayout(_Stored, frozen=True, kw_only=True):
    """How keys are serialized in a store or an internal topic. Without a format: as MessagePack."""

    columns: tuple[Column, ...]
    format: Format | None = None
    window: KeyWindow | None = None


class Internal(_Stored, frozen=True, kw_only=True):
    """A store or a repartition topic. Its rows are MessagePack arrays."""

    name: str
    row_names: tuple[str, ...] | None = None
    """Of a query that was created before plans were stored: its rows are maps with these keys."""


class Buffer(_Stored, frozen=True, kw_only=True):
    """The store in which the input of a step waits for delayed rows, and is sorted (``metastore/delays``)."""

    name: str
    on_demand: bool = False
    """Rows wait only while a stream is joined with the query's table, or with one that is computed from it."""


class _Step(_Stored, frozen=True, kw_only=True, tag=True, tag_field="step"):
    pass


class Scan(_Step, frozen=True, kw_only=True):
    """Reads the records of a relation's topic. ``columns`` may name pseudo columns; no others are decoded."""

    relation: Relation
    columns: tuple[str, ...]


class Filter(_Step, frozen=True, kw_only=True):
    input: "Step"
    condition: Expression


class Project(_Step, frozen=True, kw_only=True):
    input: "Step"
    expressions: tuple[Expression, ...]


class Explode(_Step, frozen=True, kw_only=True):
    """Appends the results of table functions: one row for each result of the longest, NULL where another has ended."""

    input: "Step"
    calls: tuple[TableCall, ...]


class Rekey(_Step, frozen=True, kw_only=True):
    """Computes new keys. A window stays. ``from_key`` computes them from the old key, for records without a row."""

    input: "Step"
    expressions: tuple[Expression, ...]
    from_key: tuple[Expression, ...] | None = None


class Repartition(_Step, frozen=True, kw_only=True):
    input: "Step"
    topic: Internal
    key: KeyLayout
    backdated: bool = False
    """The records get the timestamp 0, so that their reader takes them before those of its other inputs."""


class Materialize(_Step, frozen=True, kw_only=True):
    """Keeps the latest row of each key: its input becomes a table."""

    input: "Step"
    store: Internal
    key: KeyLayout
    ttl_ms: int | None = None
    toastable: tuple[int, ...] = ()
    """The columns in which Debezium's placeholder stands for the stored value."""
    buffer: Buffer | None = None


class LateRows(_Stored, frozen=True, kw_only=True):
    """Where the late rows of one input go, and the names and types of their columns."""

    topic: str
    columns: tuple[Column, ...]


class Window(_Stored, frozen=True, kw_only=True):
    """``size_ms`` is the gap of sessions."""

    kind: Literal["TUMBLING", "HOPPING", "SESSION"]
    size_ms: int
    advance_ms: int
    grace_ms: int
    retention_ms: int
    emit_final: bool = False
    calendar: Calendar | None = None
    """If set, it takes the place of the size and the advance."""
    idle_ms: int | None = None
    """After so long without input, event time advances with the wall clock."""


class GroupValues(_Stored, frozen=True, kw_only=True):
    """The store that has the values of each group (``operators.group_values``), and the indexes of its calls."""

    store: Internal
    calls: tuple[int, ...]


class Aggregate(_Step, frozen=True, kw_only=True):
    """Aggregates the rows that meet ``condition`` by group. A row whose group has a NULL is dropped.

    Its own rows have the values of the group, the results of ``calls``, and then a window's start and end. Its state is
    an array of the calls' states.
    """

    input: "Step"
    condition: Expression | None = None
    group: tuple[Expression, ...]
    calls: tuple[AggregateCall, ...]
    window: Window | None = None
    store: Internal
    key: KeyLayout
    repartition: Internal | None = None
    partial: bool = False
    """Rows are aggregated in memory first, and their states are repartitioned and merged."""
    leading_timestamp: bool = False
    """Of a query that was created before plans were stored: each state begins with a timestamp."""
    ttl_ms: int | None = None
    bounded: bool = False
    """It yields a stream of the final rows at the end of its input, and NULL is a group like any other. Without
    ``group`` it yields one row, also for no input."""
    late: LateRows | None = None
    values: GroupValues | None = None
    by_time: bool = False
    """Calls that depend on the order of rows keep their timestamps in the state (``Accumulator.by_time``)."""
    buffer: Buffer | None = None


class Within(_Stored, frozen=True, kw_only=True):
    before_ms: int
    after_ms: int
    grace_ms: int
    eager: bool = False
    """A record without a match is emitted at once, not when its window has closed."""
    idle_ms: int | None = None
    """After so long without input, event time advances with the wall clock."""


class JoinIndex(_Stored, frozen=True, kw_only=True):
    """Of a join on a table's other columns: the values by which its tables are regrouped (``operators.index_join``).

    The names of its stores and topics begin with that of the join.
    """

    left: Expression | None = None
    """None for a stream, whose key is that value."""
    right: Expression
    right_key_width: int
    repartitions: bool = False


class Join(_Step, frozen=True, kw_only=True):
    """Joins records of equal keys. Its rows have the left columns, then the right ones.

    Two streams need ``within``. With ``foreign_key``, an expression of the left row selects the right table's key.
    With ``index``, a row can have several matches, and the key of a table's result has both primary keys.
    """

    left: "Step"
    right: "Step"
    kind: Literal["INNER", "LEFT", "RIGHT", "FULL"]
    name: str
    key: KeyLayout
    widths: tuple[int, int]
    """How many columns the left and the right rows have."""
    within: Within | None = None
    foreign_key: Expression | None = None
    store: Internal | None = None
    """Of a join of tables whose result is materialized."""
    late: tuple[LateRows, ...] = ()
    """Of a join of two streams with a late topic: for the left and the right rows."""
    current: bool = False
    """A stream meets the table's current rows, not those of each record's time."""
    index: JoinIndex | None = None
    grace_ms: int = 0
    """Of a stream and a table: how far each may be out of order. With 0, the table keeps no earlier versions."""
    by_offset: bool = False
    """With a grace period: a change of the table replaces its row even if it is older (``combines_rows``)."""
    versioned: bool = False
    """With ``foreign_key``: it regroups both tables as one with ``index`` does, and so yields every version."""
    buffer: Buffer | None = None
    """For the events of a stream-table join, or for the regrouped changes of two tables."""
    result_buffer: Buffer | None = None
    """For the results of two regrouped tables."""


class Changes(_Step, frozen=True, kw_only=True):
    """Turns the table of a subquery into the stream of its changes."""

    input: "Step"


class FinalRows(_Step, frozen=True, kw_only=True):
    """Takes the windows out of the keys of a stream of final results. Each row gets its window's last timestamp."""

    input: "Step"
    has_sessions: bool
    start_column: int
    end_column: int
    """The indexes of the window's bounds in a row."""


class Union(_Step, frozen=True, kw_only=True):
    """Merges streams whose keys and rows have the same types."""

    inputs: tuple["Step", ...]
    windowed: bool = False


class SortKey(_Stored, frozen=True, kw_only=True):
    value: Expression
    descending: bool = False
    nulls_first: bool = False


class Lag(_Stored, frozen=True, kw_only=True):
    """The ``value`` of the row that is ``offset`` rows earlier; if there is none, ``default`` of the current row."""

    value: Expression
    offset: int
    default: Expression


class Analytic(_Step, frozen=True, kw_only=True):
    """Appends to each row of a stream its number in its partition, and then the ``lags``. Keys become undefined.

    The state of a partition is its number of rows, and the values of the lags for its latest rows.
    """

    input: "Step"
    partition: tuple[Expression, ...]
    lags: tuple[Lag, ...]
    store: Internal
    repartition: Internal | None = None
    buffer: Buffer | None = None


class Frame(_Stored, frozen=True, kw_only=True):
    """The rows that ``calls`` aggregate for each row. The bounds are offsets from it, or None for no bound.

    They count rows, or with ``is_range`` they are distances in the order's value. There, 0 includes the row's peers.
    """

    is_range: bool
    start: int | None
    end: int | None
    calls: tuple[AggregateCall, ...] = ()


class EventTime(_Stored, frozen=True, kw_only=True):
    """How an endless stream is sorted by the first value of an order."""

    grace_ms: int
    disorder_ms: int = 0
    """How much older than the timestamp of its record that value can be. The grace period includes it."""
    idle_ms: int | None = None
    late: LateRows | None = None


class Over(_Step, frozen=True, kw_only=True):
    """Sorts a stream, and appends columns that depend on the other rows of a partition. Keys become undefined.

    These are the row's number, rank and dense rank, the ``lags``, and the calls of each frame. If it is neither
    ``bounded`` nor has ``event_time``, it takes the rows as they arrive.
    """

    input: "Step"
    partition: tuple[Expression, ...]
    order: tuple[SortKey, ...]
    rankings: tuple[Ranking, ...] = ()
    """Those of the first three columns that are used. The others may be wrong."""
    lags: tuple[Lag, ...] = ()
    frames: tuple[Frame, ...] = ()
    bounded: bool = False
    event_time: EventTime | None = None
    store: Internal
    repartition: Internal | None = None
    buffer: Buffer | None = None

    @property
    def added_width(self) -> int:
        return len(RANKINGS) + len(self.lags) + sum(len(frame.calls) for frame in self.frames)

    @property
    def awaits_peers(self) -> bool:
        """True if a row's columns depend on the rows with the same time that arrive after it."""
        has_ranks = any(ranking != "ROW_NUMBER" for ranking in self.rankings)
        return has_ranks or len(self.order) > 1 or any(frame.is_range for frame in self.frames)

    @property
    def reach_ms(self) -> int | None:
        """For how long in event time a row affects later ones; None if there is no such limit."""
        starts = [frame.start for frame in self.frames if frame.is_range and frame.start is not None]
        if self.event_time is None or self.rankings or self.lags or len(starts) < len(self.frames):
            return None
        return -min(starts)


class Ties(_Stored, frozen=True, kw_only=True):
    """Makes a top-N keep equal rows. It appends a number that identifies a row of a stream, and then the ``rankings``.

    The limit applies to the first ranking. ``key`` gives the values of the keys, from a row with that number.
    """

    rankings: tuple[Ranking, ...]
    key: tuple[Expression, ...]
    windowed: bool = False
    """The keys keep the windows of the ranked table."""


class Rank(_Step, frozen=True, kw_only=True):
    """Keeps the first ``limit`` rows of each partition of a stream or table, and yields the stream of their changes.

    Without ``ties``, a key has the values of the partition and the rank, which is also appended to the row.
    """

    input: "Step"
    partition: tuple[Expression, ...]
    order: tuple[SortKey, ...]
    limit: int
    store: Internal
    repartition: Internal | None = None
    ties: Ties | None = None
    buffer: Buffer | None = None


class Snapshot(_Step, frozen=True, kw_only=True):
    """Yields the rows of a table as a stream, at the end of its input."""

    input: "Step"


class Sort(_Step, frozen=True, kw_only=True):
    """Yields the first ``limit`` rows of a stream in order, at the end of its input. Keys become undefined."""

    input: "Step"
    order: tuple[SortKey, ...]
    limit: int | None = None
    store: Internal


Extension = Changes | FinalRows | Union | Analytic | Over | Rank | Snapshot | Sort
"""The steps that ksqlDB's own language never needs."""
Step = Scan | Filter | Project | Explode | Rekey | Repartition | Materialize | Aggregate | Join | Extension


class Plan(_Stored, frozen=True, kw_only=True):
    """The rows of ``root`` have the value columns of a persistent query, and all columns of a transient one."""

    version: int
    root: Step
    columns: tuple[Column, ...]
    key_positions: tuple[int, ...] = ()
    """For each of the key columns, its index in the key of a record."""
    is_table: bool
    window: KeyWindow | None = None
    coalesce: bool = True
    """Whether a table's updates of one key may be merged while there is a backlog."""
    keeps_versions: bool = False
    """Whether it writes every update even before a stream is joined with it, so that a later join has the history."""
    unordered_topics: tuple[str, ...] = ()
    """The topics of its tables whose changes are those of producers, with any partitions and timestamps. It keeps
    what it needs to put these in order (``operators.unordered``)."""

    @property
    def final_topics(self) -> set[str]:
        """The topics of the tables that it reads as streams of final rows."""
        inputs = (step.input for step in walk(self.root) if isinstance(step, FinalRows))
        return {step.relation.topic for step in inputs if isinstance(step, Scan)}

    @property
    def join_grace_ms(self) -> int:
        """The grace period that its stream-table joins have in common."""
        return max((step.grace_ms for step in walk(self.root) if isinstance(step, Join)), default=0)

    @property
    def fails_on_overflow(self) -> bool:
        """True for a pull query with aggregates, in which no number may wrap."""
        for step in walk(self.root):
            aggregation = step.input if isinstance(step, Snapshot) else step
            if isinstance(aggregation, Aggregate) and (aggregation.bounded or isinstance(step, Snapshot)):
                return True
            if isinstance(step, Over) and step.bounded and step.frames:
                return True
        return False

    @property
    def merges_updates(self) -> bool:
        """True if a backlog may leave only the last of several updates of a row."""
        has_aggregates = any(isinstance(step, Aggregate) for step in walk(self.root))
        return self.coalesce and has_aggregates and not self.keeps_versions

    @property
    def sorts_on_demand(self) -> bool:
        """True if it takes delayed rows as they arrive, unless a stream is joined with its table."""
        buffers = (step.buffer for step in walk(self.root) if isinstance(step, Aggregate | Rank))
        return any(buffer is not None and buffer.on_demand for buffer in buffers)

    @property
    def is_final(self) -> bool:
        """True if it yields each row of a windowed table once, when the window has closed."""
        return self.is_table and any(window.emit_final for window in open_windows(self.root))

    @property
    def sources(self) -> list[Relation]:
        """The relations that it reads, from left to right."""
        return relations_of(self.root)

    @property
    def late_topic(self) -> str | None:
        """The topic that gets its late rows."""
        for step in walk(self.root):
            if isinstance(step, Aggregate) and step.late is not None:
                return step.late.topic
            if isinstance(step, Join) and step.late:
                return step.late[0].topic
            if isinstance(step, Over) and step.event_time is not None and step.event_time.late is not None:
                return step.event_time.late.topic
        return None


def open_windows(step: Step) -> list[Window]:
    """Return the windows of a step and its inputs, except those that have become streams of final rows."""
    ended = {id(part) for final in walk(step) if isinstance(final, FinalRows) for part in walk(final)}
    return [part.window for part in walk(step) if isinstance(part, Aggregate) and part.window and id(part) not in ended]


def combines_rows(step: Step) -> bool:
    """Return True if a result has the timestamps of several input rows, so that those of its changes can go back."""
    return any(isinstance(part, Join | Rank) for part in walk(step))


def computes_rows(step: Step) -> bool:
    """Return True if a row of a result can depend on several input rows."""
    return any(isinstance(part, Aggregate | Join | Rank) for part in walk(step))


def relations_of(step: Step) -> list[Relation]:
    """Return the relations that a step reads, from left to right."""
    return [part.relation for part in walk(step) if isinstance(part, Scan)]


def is_table(step: Step) -> bool:
    """Return True if the records of a step are the changes of a table."""
    match step:
        case Materialize() | Aggregate() | Rank():
            return True
        case Scan() | Changes() | FinalRows() | Union():
            return False
        case Join():
            return is_table(step.left)
        case _:
            return is_table(step.input)


def is_table_lookup(step: Step) -> bool:
    """Return True for a stream-table join."""
    return isinstance(step, Join) and step.within is None and not is_table(step.left)


def inputs_of(step: Step) -> tuple[Step, ...]:
    match step:
        case Scan():
            return ()
        case Join():
            return step.left, step.right
        case Union():
            return step.inputs
        case _:
            return (step.input,)


def walk(step: Step) -> Iterator[Step]:
    """Yield a step after all its inputs."""
    for source in inputs_of(step):
        yield from walk(source)
    yield step
