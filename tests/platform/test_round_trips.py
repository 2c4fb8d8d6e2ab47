"""Every reader reads what every writer writes: a value comes back equal, or is refused when it is written.

The tables are in ``harness/round_trips``. Their writers and readers run in this process, with a real registry.
Covers: formats/detection.
"""

from __future__ import annotations

import inspect
import json
import math
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any, get_args

import pytest

pytest.importorskip("confluent_kafka.schema_registry")
pytest.importorskip("duckdb")

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.serialization import SerializationError
from google.protobuf.json_format import ParseError

import ottla
from harness import names, seeds
from harness.round_trips import writers
from harness.round_trips.readers import READERS, NotReadable, Rejected, Topic, payload_validation
from harness.round_trips.values import (
    BEYOND_LIMITS,
    GENERATORS,
    KEY_RECORD,
    Case,
    Type,
    Window,
    epoch_ms,
    generated_rows,
    normalized,
    record_of,
)
from harness.round_trips.writers import FORMATS, WRITERS, Registries, Writer
from harness.sql_server import Server
from ottla import analytics, formats
from ottla.analytics.writing import encoders
from ottla.client import TopicPartition, sync
from ottla.connect.converters import CONVERTERS
from ottla.console.records import encoder as console_encoder
from ottla.formats import RegistryClient
from ottla.formats.detection.keys import PRIMITIVES, WindowKind
from ottla.formats.serializer import SchemaSerializer
from ottla.formats.types.model import Kind
from ottla.rest_proxy.media_types import Format
from ottla.services.http import HttpError
from ottla.sql.formats import layout
from ottla.streams import registry_formats
from ottla.testing import KafkaBroker

RECORDS = 48
"""So many that a field of JSON with two types counts as mixed, and not as one with a few bad records."""
SCALARS = 8
WINDOWS = ("time", "session")
TEMPORAL = ("date", "time", "timestamp")
REFUSALS = (ValueError, TypeError, OverflowError, HttpError, SerializationError, ParseError, Rejected)
WRITING = re.compile(r"\b(\w*(Schema|Text|Avro|Json|Protobuf)Serializer|framed_writer|declare_(avro|json|protobuf))\(")
READING = re.compile(r"\b(SchemaDeserializer|SchemaReaders|RecordDisplay|detect|possible_formats|payload_errors)\(")
"""The calls by which code gets at the bytes of keys and values."""
CELLS = [(name, form) for name, writer in WRITERS.items() for form in writer.kinds]


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker() as broker:
        yield broker


@pytest.fixture(scope="module")
def registries(broker: KafkaBroker) -> Iterator[Registries]:
    url = broker.schema_registry_url
    with SchemaRegistryClient({"url": url}) as confluent:
        yield Registries(url, RegistryClient(url), confluent)


def cases_of(writer: Writer, form: str, rng: Random) -> Iterator[Case]:
    """Yield a record with a field of each kind, each kind by itself, and all their keys in each kind of window."""
    types: list[tuple[Type, Type]] = [(kind, kind) for kind in writer.scalars(form)]
    if form != "primitive":
        types.append((KEY_RECORD, record_of(writer.kinds[form])))
    for key_type, value_type in types:
        windows: Sequence[str] = WINDOWS if writer.has_windows else ()
        if windows and form != "primitive" and key_type != KEY_RECORD:
            windows = [rng.choice(windows)]
        for window in (None, *windows):
            rows = generated_rows(rng, key_type, value_type, window, RECORDS if key_type == KEY_RECORD else SCALARS)
            yield Case(names.unique("trip"), form, key_type, value_type, window, rows)


def disagreements(topic: Topic) -> Iterator[str]:
    case = topic.case
    label = f"{case.value_type if isinstance(case.value_type, str) else 'record'}, window {case.window}"
    for name, reader in READERS.items():
        if case.format not in reader.reads or (case.window is not None and not reader.has_windows):
            continue
        try:
            rows = reader.read(topic)
        except NotReadable:
            continue
        except (Exception, pytest.fail.Exception) as error:
            yield f"{name} ({label}) raises {error!r}"
            continue
        if len(rows) != len(case.rows):
            yield f"{name} ({label}) reads {len(rows)} of {len(case.rows)} records"
        for read, written in zip(rows, case.rows, strict=False):
            if difference := _difference(case.key_type, read[0], written[0]) or _difference(
                case.value_type, read[1], written[1]
            ):
                yield f"{name} ({label}) reads {difference}"
                break


def _difference(data_type: Type, read: Any, written: Any) -> str | None:
    try:
        found = normalized(data_type, read)
    except (AssertionError, ValueError, TypeError, LookupError, AttributeError, ArithmeticError) as error:
        return f"{read!r} for {written!r}: {error!r}"
    if found == written or repr(found) == repr(written):  # NaN is not equal to itself.
        return None
    if isinstance(found, dict) and isinstance(written, dict):
        return ", ".join(f"{found[name]!r} for {value!r}" for name, value in written.items() if found[name] != value)
    return f"{read!r} for {written!r}"


@pytest.mark.parametrize(("name", "form"), CELLS)
def test_every_reader_reads_what_a_writer_writes(name: str, form: str, registries: Registries) -> None:
    writer = WRITERS[name]
    found = []
    for case in cases_of(writer, form, Random(f"{seeds.seed()} {name} {form}")):
        try:
            records = writer.write(case, registries)
        except Exception as error:
            found.append(f"the writer refuses {case.value_type}, window {case.window}: {error!r}")
        else:
            found += disagreements(Topic(case, records, registries))
    assert not found, "\n".join(line[:330] for line in found)


@pytest.mark.parametrize("window", [None, *WINDOWS])
def test_a_number_that_begins_like_the_id_of_a_schema_for_any_bytes(window: str | None, registries: Registries) -> None:
    schema_id = registries.confluent.register_schema("files-value", Schema('"bytes"', "AVRO"))
    start_ms = 1_767_225_600_000
    keys: list[Any] = [schema_id << 24 | 0x34411D, start_ms]
    if window is not None:
        keys = [Window(key, start_ms, start_ms + 1 if window == "session" else None) for key in keys]
    case = Case(names.unique("trip"), "primitive", "int64", "int64", window, [(key, 1) for key in keys])
    assert list(disagreements(Topic(case, WRITERS["streams"].write(case, registries), registries))) == []


def one_record(form: str, kind: str, value: Any) -> Case:
    rows = [({"id": 1, "region": "north"}, {f"f_{kind}": value})]
    return Case(names.unique("trip"), form, KEY_RECORD, record_of([kind]), None, rows)


@pytest.mark.parametrize(("name", "form"), [cell for cell in CELLS if cell[1] in ("avro", "protobuf")])
def test_a_value_beyond_its_type_is_refused(name: str, form: str, registries: Registries) -> None:
    """Payload validation rejects what Confluent's serializers let pass, and the years of SQL and Connect."""
    writer = WRITERS[name]
    accepted = []
    for kind, value in BEYOND_LIMITS:
        if kind in writer.kinds[form]:
            case = one_record(form, kind, value)
            with suppress(*REFUSALS):
                records = writer.write(case, registries)
                if writer.package is None or (writer.package in ("sql", "connect") and kind in TEMPORAL):
                    payload_validation(Topic(case, records, registries))
                accepted.append((kind, value))
    assert not accepted


@pytest.mark.parametrize(("name", "form"), [cell for cell in CELLS if cell[1] != "primitive"])
def test_a_number_that_is_not_finite_comes_back_or_is_refused(name: str, form: str, registries: Registries) -> None:
    case = one_record(form, "float64", Random(f"{seeds.seed()} {name}").choice((math.nan, math.inf, -math.inf)))
    try:
        topic = Topic(case, WRITERS[name].write(case, registries), registries)
    except REFUSALS:
        return
    if form == "json" and name in ("serializers", "streams"):
        # Released applications rely on this, for the NaN by which pandas marks a missing value.
        assert topic.records[0].value == b'{"f_float64":null}'
    elif form == "json-schema" and name in ("SQL", "Connect", "Confluent's serializers"):
        # These write what their own schema does not allow, as ksqlDB and Confluent's converter do.
        with pytest.raises(Rejected):
            payload_validation(topic)
    else:
        assert list(disagreements(topic)) == []


def test_the_tables_have_every_format_type_and_window() -> None:
    assert set(GENERATORS) == set(get_args(Kind))
    assert {kind for writer in WRITERS.values() for kinds in writer.kinds.values() for kind in kinds} == set(GENERATORS)
    assert set(WINDOWS) == set(get_args(WindowKind))
    assert {form for _, form in CELLS} == set(FORMATS)
    for name, reader in READERS.items():
        assert sorted((*reader.reads, *reader.omits)) == sorted(FORMATS), name
    assert {writers.SQL_FORMATS[form] for form in WRITERS["SQL"].kinds} == set(layout.FORMATS) - {"NONE"}
    assert set(WRITERS["ottla query"].kinds) - {"primitive"} == set(get_args(encoders.Format))
    assert set(writers.CONSOLE_FORMATS.values()) == set(get_args(console_encoder.Format))
    assert set(writers.V2_FORMATS.values()) == set(Format)


def test_the_tables_have_every_serializer_serde_and_converter() -> None:
    public = [getattr(formats, name) for name in formats.__all__]
    serializers = {item for item in public if isinstance(item, type) and issubclass(item, SchemaSerializer)}
    assert serializers == set(writers.SERIALIZERS.values())
    # A UUID is a string for every other reader.
    serdes = {item.name for item in public if isinstance(item, formats.Serde)} - {"json", "uuid"}
    assert serdes == {serde.name for serde in writers.SERDES.values()}
    assert set(PRIMITIVES) <= set(writers.SERDES)
    in_streams = {
        item for name, item in vars(registry_formats).items() if inspect.isfunction(item) and name[0].isupper()
    }
    assert in_streams == set(writers.STREAMS_SERDES.values())
    tested = (
        *writers.CONVERTERS.values(),
        *writers.PRIMITIVE_CONVERTERS.values(),
        writers.APICURIO,
        writers.BINARY_DATA,
    )
    converters = {plugin for plugin in CONVERTERS.builtin if "Header" not in plugin.class_name}
    assert converters == set(map(CONVERTERS.get, tested))


def test_the_tables_have_every_package_that_reads_or_writes_records() -> None:
    root = Path(ottla.__file__).parent
    sources: dict[str, str] = defaultdict(str)
    for path in root.glob("*/**/*.py"):
        sources[path.relative_to(root).parts[0]] += path.read_text(encoding="utf-8")
    for rows, entry_points in ((WRITERS, WRITING), (READERS, READING)):
        packages = {package for package, text in sources.items() if entry_points.search(text)}
        assert packages <= {row.package for row in rows.values()}


def test_a_query_reads_and_copies_the_tables_of_sql(broker: KafkaBroker, tmp_path: Path) -> None:
    """The keys go through a real SQL server and real topics, with default settings."""
    visits = broker.topic("visits")
    start = datetime(2026, 3, 1, tzinfo=UTC)
    row = {"person": 1_712_238_412_889, "shop": -77, "price": 2.5}
    with sync.Producer(broker.bootstrap_servers) as producer:
        producer.send(visits, json.dumps(row).encode(), timestamp_ms=epoch_ms(start))
    tables: dict[str, tuple[str, str, Any]] = {
        "person": ("KAFKA", "GROUP BY person", row["person"]),
        "price": ("KAFKA", "GROUP BY price", row["price"]),
        "shop": ("KAFKA", "WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY shop", {"key": row["shop"], "window_start": start}),
        "shop, person": (
            "JSON",
            "WINDOW SESSION (1 HOUR) GROUP BY shop, person",
            {"key": {"SHOP": row["shop"], "PERSON": row["person"]}, "window_start": start, "window_end": start},
        ),
    }
    server = Server(broker.bootstrap_servers, broker.schema_registry_url, tmp_path / "sql.log")
    try:
        server.run(
            f"""CREATE STREAM visits (person BIGINT, shop INT, price DOUBLE)
                WITH (KAFKA_TOPIC='{visits}', VALUE_FORMAT='JSON');"""
        )
        for index, (columns, (form, grouping, _)) in enumerate(tables.items()):
            server.run(
                f"""CREATE TABLE t{index} WITH (KAFKA_TOPIC='{visits}_{index}', KEY_FORMAT='{form}')
                    AS SELECT {columns}, COUNT(*) AS n FROM visits {grouping};""",
                {"auto.offset.reset": "earliest"},
            )
        originals = [first_key(broker, f"{visits}_{index}") for index in range(len(tables))]
        assert server.rows(f"SELECT * FROM TOPIC '{visits}_2';") == [[row["shop"], epoch_ms(start), 1]]
    finally:
        server.stop()
    with analytics.connect(broker.bootstrap_servers, registry=broker.schema_registry_url) as connection:
        for index, (*_, key) in enumerate(tables.values()):
            result = connection.sql(f'SELECT _key, n FROM latest."{visits}_{index}"')
            assert result.arrow().to_pylist() == [{"_key": key, "N": 1}]
            copy = broker.topic(names.unique("copy"))
            result.to_topic(copy)
            assert first_key(broker, copy) == originals[index]
        # A key that is written from its value replaces the one that SQL has written.
        deletion = connection.sql(f"SELECT {row['person']} AS _key, NULL AS _value")
        deletion.to_topic(f"{visits}_0")
        assert connection.sql(f'SELECT count(*) FROM latest."{visits}_0"').fetchall() == [(0,)]


def first_key(broker: KafkaBroker, topic: str) -> bytes | None:
    with sync.Consumer(broker.bootstrap_servers, isolation_level="read_committed") as consumer:
        consumer.assign({TopicPartition(topic, 0): 0})
        return consumer.poll(60)[0][0].key
