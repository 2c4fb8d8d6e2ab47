"""Java's transforms, predicates and converters as an oracle, in one JVM.

Values travel in JsonConverter's envelopes, with their nulls. Both sides are compared in that form.
"""

from __future__ import annotations

import json
import re
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec.structs import replace

import oracle
from harness.recordings import Recording, fingerprint
from ottla.connect.api import DataType, SinkRecord, SourceRecord, array_of
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.formats.types.connect_json import to_envelope_schema
from ottla.formats.types.json_values import JsonStyle, json_writer, schemaless_json
from ottla.formats.values.json_numbers import encode_json

AnyRecord = SourceRecord | SinkRecord
FAILS = "fails"
INVALID = "invalid"
"""Java's result does not match its own schema, so that no converter could write it."""
_STYLE = JsonStyle(entries_as_pairs=True)
_SOURCE = Path(__file__).with_name("ConnectOracle.java")
_OBJECT_ADDRESS = re.compile(r"(?:(?<=\[B)|(?<=Spec))@[0-9a-f]+")
"""Java prints a byte array or an `InsertionSpec` as its identity, which differs from run to run."""


class ConnectOracle:
    """Java's answers, which are recorded (`harness.recordings`)."""

    def __init__(self, server: OracleServer, recording: Recording) -> None:
        self._server = server
        self._recording = recording
        self.last_error = ""

    def apply(self, class_name: str, config: Mapping[str, str], record: AnyRecord) -> Any:
        """Return what `apply_ours` should."""
        result = self._ask({"class": class_name, "config": config, "record": _described(record, with_offset=True)})
        return _decoded(result) if isinstance(result, dict) else result

    def to_bytes(self, class_name: str, config: Mapping[str, str], value: Any, schema: DataType | None) -> Any:
        record = _described(SourceRecord(topic="t", value=value, value_schema=schema))
        result = self._ask({"class": class_name, "config": config, "record": record})
        return result if result in (None, FAILS) else b64decode(result)

    def from_bytes(self, class_name: str, config: Mapping[str, str], data: bytes) -> Any:
        """Return the result as `comparable` does."""
        result = self._ask({"class": class_name, "config": config, "data": b64encode(data).decode()})
        return result if result in (None, FAILS, INVALID) else _loaded(result)

    def _ask(self, request: Mapping[str, Any]) -> Any:
        answer = self._recording.answer(self._server.program, json.dumps(request), lambda: self._server.ask(request))
        self.last_error = answer.get("error") or answer.get("invalid") or ""
        return FAILS if "error" in answer else INVALID if "invalid" in answer else answer["result"]


class OracleServer:
    """The JVM, with Apache Kafka's jars or another set. It starts with the first request."""

    def __init__(self, jar_set: str | None = None) -> None:
        self.program = fingerprint(oracle.JAR_SETS[jar_set] if jar_set else oracle.KAFKA_VERSION, [_SOURCE])
        self._jar_set = jar_set
        self._process: subprocess.Popen[str] | None = None

    def ask(self, request: Mapping[str, Any]) -> Any:
        if self._process is None:
            self._process = self._start()
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(json.dumps(request), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, f"the JVM has ended at {request}"
        return json.loads(_OBJECT_ADDRESS.sub("@ADDRESS", line))

    def close(self) -> None:
        if self._process is not None:
            self._process.communicate()

    def _start(self) -> subprocess.Popen[str]:
        java = oracle.require_java()
        class_path = oracle.compiled(_SOURCE, against=self._jar_set)
        options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
        options += ["-Duser.timezone=UTC", "-Duser.language=en", "-Duser.country=US"]
        command = [java, *options, "-cp", class_path, "ConnectOracle"]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")


def apply_ours(class_name: str, config: Mapping[str, str], record: AnyRecord) -> Any:
    """Return the record after a transform in comparable form, None, a predicate's answer, or `FAILS`."""
    plugin_class: Any = (PREDICATES if ".predicates." in class_name else TRANSFORMS).get(class_name).load()
    before = _described(record)
    try:
        result = plugin_class(plugin_class.settings.parse(config))(record)
    except ValueError:
        return FAILS
    assert _described(record) == before, "the transform has changed its input"
    return _decoded(_described(result)) if isinstance(result, AnyRecord) else result


def comparable(value: Any, schema: DataType | None) -> Any:
    return _loaded(_envelope(value, schema))


def _envelope(value: Any, schema: DataType | None) -> str | None:
    if schema is None:
        return None if value is None else encode_json({"schema": None, "payload": schemaless_json(value)}).decode()
    if value is None:
        return _envelope([], replace(array_of(schema), name="null"))
    payload = json_writer(schema, _STYLE)(value)
    return encode_json({"schema": to_envelope_schema(schema, _STYLE), "payload": payload}).decode()


def _described(record: AnyRecord, *, with_offset: bool = False) -> dict[str, Any]:
    described = {
        "topic": record.topic,
        "partition": record.partition,
        "timestamp": record.timestamp_ms,
        "key": _envelope(record.key, record.key_schema),
        "value": _envelope(record.value, record.value_schema),
        "headers": [[header.name, _envelope(header.value, header.schema)] for header in record.headers],
    }
    return described | ({"offset": record.offset} if with_offset and isinstance(record, SinkRecord) else {})


def _decoded(described: dict[str, Any]) -> dict[str, Any]:
    headers = [(name, _loaded(value)) for name, value in described["headers"]]
    return described | {part: _loaded(described[part]) for part in ("key", "value")} | {"headers": headers}


def _loaded(envelope: str | None) -> Any:
    return json.loads(envelope or "null")
