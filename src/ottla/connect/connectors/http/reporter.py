"""Writes the outcome of each record to a success topic or an error topic, as Confluent's Connect Reporter does."""

import re
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import ExitStack
from typing import Any, Final, Literal

from ottla.client import NewTopic, RecordMetadata
from ottla.client._internal import Kind, applicable, client_options
from ottla.client.sync import Admin, Producer
from ottla.connect.api import ConfigError, DataType, Setting, SinkContext, SinkRecord, Values
from ottla.connect.api.connector_settings import NAME, TOPICS, TOPICS_REGEX
from ottla.connect.connectors.http import settings
from ottla.connect.connectors.http.settings import ReportTopic
from ottla.connect.connectors.own_topics import create_topics, replication_factor
from ottla.connect.converters.json_converter import JsonCodec
from ottla.runtime.http_client import Response

Outcome = Literal["result", "error"]
_TOPICS: Final[Mapping[Outcome, ReportTopic]] = {"result": settings.RESULT_TOPIC, "error": settings.ERROR_TOPIC}
_CLIENTS: Final[Mapping[Kind, Setting[dict[str, Any]]]] = {
    "producer": settings.REPORTER_PRODUCER_FAMILY,
    "admin": settings.REPORTER_ADMIN_FAMILY,
}
_STRING: Final = DataType("string", optional=True)
_TEXT_BYTES_MAX: Final = 100_000
"""Of a body. Even with JSON's escapes, a report stays below the default size limit of a record."""


class Reporter:
    """Reports are durable before the offsets of their records are committed."""

    def __init__(self, config: Values, context: SinkContext) -> None:
        self._config = config
        self._topics = report_topics(config)
        self._codecs = {
            (outcome, part): JsonCodec(
                schemas=config[own.schemas], decimals_as_numbers=config[own.decimals] == "NUMERIC"
            )
            for outcome in self._topics
            for part, own in _TOPICS[outcome].parts.items()
        }
        self._receipts: list[Future[RecordMetadata]] = []
        with Admin.from_config(_client(config, "admin", context.kafka)) as admin:
            existing = {topic.name for topic in admin.list_topics()}
            missing = {name: outcome for outcome, name in self._topics.items() if name not in existing}
            for name, outcome in missing.items():
                replicas = replication_factor(admin, config[_TOPICS[outcome].replicas])
                partitions = config[_TOPICS[outcome].partitions]
                create_topics(admin, [NewTopic(name, partitions=partitions, replication_factor=replicas)])
        self._resources = ExitStack()
        producer = Producer.from_config(_client(config, "producer", context.kafka), dialect="java")
        self._producer = self._resources.enter_context(producer)

    def delivered(self, records: Sequence[SinkRecord], response: Response) -> None:
        self._send("result", records, _text(response.body), {})

    def refused(
        self, records: Sequence[SinkRecord], message: str, url: str, payload: bytes | None, response: Response
    ) -> None:
        details = {
            "error_message": message,
            "response_content": (content := _text(response.body)),
            "status_code": response.status,
            "payload": _text(payload or b""),
            "reason_phrase": response.reason,
            "url": url,
        }
        self._send(
            "error",
            records,
            content if self._config[settings.REPORT_ERRORS_AS] == "http_response" else message,
            details,
        )

    def invalid(self, record: SinkRecord, message: str) -> None:
        self._send("error", [record], message, {"error_message": message})

    def flush(self) -> None:
        """Wait until all reports are acknowledged. Raises ``KafkaError``."""
        for receipt in self._receipts:
            receipt.result()
        self._receipts.clear()

    def close(self) -> None:
        self._resources.close()

    def _send(self, outcome: Outcome, records: Sequence[SinkRecord], text: str, details: Mapping[str, object]) -> None:
        if outcome not in self._topics:
            return
        value = self._serialize(outcome, "value", text, _STRING)
        for record in records:
            headers = {
                "input_record_offset": record.offset,
                "input_record_timestamp": record.timestamp_ms,
                "input_record_partition": record.partition,
                "input_record_topic": record.topic_partition.topic,
                **details,
            }
            receipt = self._producer.send_soon(
                self._topics[outcome],
                value,
                key=self._serialize(outcome, "key", record.key, record.key_schema),
                headers=[(name, None if item is None else str(item).encode()) for name, item in headers.items()],
            )
            self._receipts.append(receipt)

    def _serialize(self, outcome: Outcome, part: str, value: Any, schema: DataType | None) -> bytes | None:
        if value is None:
            return None
        if isinstance(value, str | bytes) and self._config[_TOPICS[outcome].parts[part].format] == "string":
            return value.encode() if isinstance(value, str) else value
        return self._codecs[outcome, part].to_bytes(self._topics[outcome], value, schema)


def report_topics(config: Values) -> dict[Outcome, str]:
    """Return the topics to write. There are none unless some ``reporter.*`` setting is given."""
    if not any(name.startswith("reporter.") for name in config.keys):
        return {}
    names = {outcome: config[_TOPICS[outcome].name].strip() for outcome in _TOPICS}
    return {outcome: name.replace("${connector}", config[NAME]) for outcome, name in names.items() if name}


def reporter_errors(config: Values) -> Iterator[ConfigError]:
    for outcome, topic in report_topics(config).items():
        if topic in config[TOPICS] or re.fullmatch(config[TOPICS_REGEX], topic):
            yield ConfigError(f"reporter.{outcome}.topic.name", "the sink would consume its own reports")
    for kind in _CLIENTS:
        try:
            client_options(kind, _client(config, kind, {"bootstrap.servers": "localhost:9092"}), "java")
        except ValueError as error:
            yield ConfigError(f"reporter.{kind}.*", str(error))


def reporter_files(config: Values) -> list[tuple[str, str]]:
    given = {f"reporter.{kind}.{name}": path for kind in _CLIENTS for name, path in config[_CLIENTS[kind]].items()}
    return [(name, path) for name, path in given.items() if name.endswith(".location")]


def _client(config: Values, kind: Kind, worker_cluster: Mapping[str, Any]) -> dict[str, Any]:
    own = config[_CLIENTS[kind]]
    # The worker's credentials must not reach a cluster that a connector names.
    if servers := own.get("bootstrap.servers") or config[settings.REPORTER_BOOTSTRAP_SERVERS]:
        return {**own, "bootstrap.servers": servers}
    return applicable(worker_cluster, kind) | own


def _text(body: bytes) -> str:
    return body[:_TEXT_BYTES_MAX].decode(errors="replace")
