"""Kafka Streams as the oracle of `ottla.streams`: the same input through the same topology must give the same bytes.

    def test_count(streams_oracle: StreamsOracle) -> None:  # the fixture is in tests/streams/conftest.py
        def build(app: App) -> None: ...
        expected = streams_oracle.run("aggregate", random_steps(seed=1), operation="count")
        assert_same(expected, partial(run_ottla, build))

`StreamsOracle.run` uses TopologyTestDriver: one partition, no record cache, and the application id `app`. A store S has
the topic `app-S-changelog`, a repartition R the topic `app-R-repartition`. `java_application` runs the same topologies
against a cluster. To add one, write a method in its family's file in `java/` and name it in `Topologies.java`.
Its Ottla twin goes into `twins/`; `assert_twin` compares the two, also with random batches and restarts.

The answers of `StreamsOracle.run` are recorded (harness/recordings.py). After a change to a scenario or to `java/`, run
`pytest tests/streams --rewrite`.

Keys and values are strings, counts are longs. Results go to the topic `output`, windowed keys with `WindowedSerdes`.
Functions such as `group` and `add` are those of `functions.py`. Below, the first choice of a parameter is its default,
and one in brackets is optional. `operation` is `aggregate` (with `initial`, `add`), `count` or `reduce` (with `add`).
With `regroup=True` the key becomes `group(value)`, through the repartition `groups`. With `materialized=True` the
result has the store `result`. A table's store is named like its topic, and versioned if `history_ms` is given.

Stateless (Stateless.java)
    map_filter: `input`; filter `is_even`, flat-map to the value and its upper case, map `bracket`.
    branch: `input` to the first that applies of the topics `even` (`is_even`), `grouped` (has a `group`) and `other`.
    merge: `left`, merged with `right`, merged with `left` mapped by `bracket`.
    repartition: `input`, keyed by `group`; repartition `groups`.

Aggregations (Aggregations.java, WindowedAggregations.java, Cogroups.java): store `result`
    aggregate(operation, [regroup], [time_limit_ms, [max_records]]): `input`. The last two add suppress(untilTimeLimit),
        which emits early when full; store `suppress-store`.
    tumbling(size_ms), hopping(size_ms, advance_ms), sliding(size_ms), session(gap_ms): `input`; sessions use `merge`.
        All take operation, [regroup], [grace_ms], [retention_ms] and emit: `update`, `close` (onWindowClose) or
        `suppress` (untilWindowCloses; store `suppress-store`).
    cogroup(window): `left` with `add`, `right` with `subtract`. window is `none` or one of the four above, with its
        parameters, [grace_ms], [retention_ms] and emit `update` or `suppress`.

Tables (Tables.java): the table `input`
    table: its changes.
    table_filter([materialized]): `is_even`.
    table_map_values([materialized]): `bracket`.
    table_group_by(operation): by `group`, with `subtract`; repartition `groups`, store `result`.
    to_table([regroup]): the stream `input` as a table; store `result`.

Joins of `left` and `right` with `join` (StreamJoins.java, TableJoins.java): kind is `inner`, `left` or `outer`
    stream_stream_join(kind, before_ms, after_ms, [grace_ms]): the stores are
        inner: `join-this-join-store`, `join-other-join-store`
        left: `join-this-join-store`, `join-outer-other-join-store`, `join-left-shared-join-store`
        outer: `join-outer-this-join-store`, `join-outer-other-join-store`, `join-outer-shared-join-store`
    stream_table_join(kind, [history_ms, [grace_ms]]): not outer; store `right`, and with grace `join-Buffer`.
    global_table_join(kind): not outer; looks up `group(value)`; store `right`, which has no changelog.
    table_table_join(kind, [materialized]): stores `left` and `right`.
    foreign_key_join(kind, [materialized]): not outer; the foreign key is `group(value)`; stores `left`, `right` and
        `join-subscription-store`; topics `app-join-subscription-registration-topic` and `...-response-topic`.
        The store of the materialized result is `join`.

Processor API (Processors.java): store `state`; each record of `input` that has a key is forwarded with a new value
    key_value_store([stream_time_ms], [wall_clock_ms]): puts the value and forwards the previous one. A punctuation
        forwards the key `STREAM_TIME` or `WALL_CLOCK_TIME` with the whole store as `KEY=VALUE,...`.
    window_store(size_ms, retention_ms, [duplicates]): puts the value in its tumbling window, and forwards the key's
        windows from two before it to one after it as `START=VALUE,...`.
    session_store(gap_ms, retention_ms): removes the key's sessions within the gap and forwards them as
        `START..END=VALUE,...`; puts a value that is not null in a session that spans them and the record.
    versioned_store(history_ms, lookback_ms): puts the value, and forwards the latest version and that of `lookback_ms`
        before the record (at least 0), each as `VALUE@TIMESTAMP` or `null`, with a comma between them.

Defects of Kafka Streams 4.4.0 that a scenario must avoid (tests/streams shows each):
- With emit `close`, a time window that outlives its retention in one jump of stream time is never emitted. The default
  retention is only size plus grace, so pass a long `retention_ms`.
- A left stream-table join with grace fails on a null key, so generate its input with `null_keys=0`.
- A versioned store can forget a tombstone that has the timestamp of the version before it.
"""

from harness.streams_oracle.adapter import assert_twin, run_ottla
from harness.streams_oracle.comparison import assert_same, compacted, first_difference
from harness.streams_oracle.jvm import APPLICATION_ID, OracleError, StreamsOracle, Trace, java_application
from harness.streams_oracle.steps import NO_TIMESTAMP, Advance, Record, Step, random_steps
from harness.streams_oracle.twins import twin

__all__ = [
    "APPLICATION_ID",
    "NO_TIMESTAMP",
    "Advance",
    "OracleError",
    "Record",
    "Step",
    "StreamsOracle",
    "Trace",
    "assert_same",
    "assert_twin",
    "compacted",
    "first_difference",
    "java_application",
    "random_steps",
    "run_ottla",
    "twin",
]
