"""The two connectors. They differ in the settings for ids, data streams and TLS, and share everything else."""

from abc import abstractmethod
from collections.abc import Iterator
from typing import ClassVar

from ottla.connect.api import ConfigError, Remote, Setting, SinkConnector, SinkContext, Values
from ottla.connect.api.connector import ErasureUse, KeyUse
from ottla.connect.connectors.elasticsearch import settings
from ottla.connect.connectors.elasticsearch.actions import DataStreams, Layout, check_name
from ottla.connect.connectors.elasticsearch.cluster import Cluster
from ottla.connect.connectors.elasticsearch.settings import (
    ELASTICSEARCH,
    ELASTICSEARCH_TRANSPORT,
    OPENSEARCH,
    OPENSEARCH_TRANSPORT,
    topic_map,
)
from ottla.connect.connectors.elasticsearch.task import BulkTask
from ottla.connect.connectors.http_sinks.transport import Transport
from ottla.runtime.http_client import Endpoint, basic_auth, parse_endpoint


class _BulkConnector(SinkConnector):
    transport: ClassVar[Transport]

    @abstractmethod
    def layout(self, config: Values) -> Layout:
        """Raises ``ConfigError``."""

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from self.transport.errors(config)
        if bool(config[settings.CONNECTION_USERNAME]) != bool(config[settings.CONNECTION_PASSWORD]):
            yield ConfigError("connection.username", "set both connection.username and connection.password, or neither")
        try:
            layout = self.layout(config)
        except ConfigError as error:
            yield error
            return
        upserts = config[settings.WRITE_METHOD] == "upsert"
        if upserts and layout.ids_without_key == "none":
            yield config.error(settings.WRITE_METHOD, "an upsert needs a document id")
        if layout.data_streams is not None and upserts:
            yield config.error(settings.WRITE_METHOD, "data streams are append-only: use insert")
        if layout.data_streams is not None and config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete":
            yield ConfigError("behavior.on.null.values", "data streams are append-only: use ignore or fail")

    def confine(self, config: Values) -> list[Remote]:
        nodes = [Remote.of_url("connection.url", url) for url in config[settings.CONNECTION_URL]]
        return nodes + self.transport.remotes(config)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return self.transport.files(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        layout = self.layout(config)
        is_ignored = config[settings.KEY_IGNORE] or topic in config[settings.TOPIC_KEY_IGNORE]
        return "identity" if (layout.ids_without_key if is_ignored else layout.ids) == "record.key" else "ignored"

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        deletes = config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete"
        return "deletes" if deletes and self.key_use(config, topic) == "identity" else "none"

    def open(self, config: Values, context: SinkContext) -> BulkTask:
        endpoints = [parse_endpoint(url) for url in config[settings.CONNECTION_URL]]
        if user := config[settings.CONNECTION_USERNAME]:
            authorization = basic_auth(user, config[settings.CONNECTION_PASSWORD] or "")
            endpoints = [Endpoint(endpoint.url, authorization) for endpoint in endpoints]
        first = context.task % len(endpoints)
        nodes = (self.transport.client(endpoint, config, context) for endpoint in endpoints[first:] + endpoints[:first])
        return BulkTask(
            config, context, self.layout(config), Cluster(nodes, compress=config[settings.CONNECTION_COMPRESSION])
        )


class ElasticsearchSinkConnector(_BulkConnector):
    """Writes records as documents to Elasticsearch or OpenSearch, with the settings of Confluent's connector."""

    settings = ELASTICSEARCH
    transport = ELASTICSEARCH_TRANSPORT

    def layout(self, config: Values) -> Layout:
        usage = config[settings.EXTERNAL_RESOURCE_USAGE]
        external = settings.TOPIC_TO_EXTERNAL_RESOURCE_MAPPING
        if (is_external := usage != "DISABLED") != bool(config[external]):
            raise ConfigError(external.name, "set it together with external.resource.usage")
        kind, dataset = config[settings.DATA_STREAM_TYPE].strip().lower(), config[settings.DATA_STREAM_DATASET].strip()
        if (kind not in ("", "none")) != bool(dataset):
            raise ConfigError("data.stream.dataset", "set it together with data.stream.type")
        pattern = f"{kind}-{dataset}-{config[settings.DATA_STREAM_NAMESPACE]}" if dataset else "${topic}"
        streams = DataStreams(timestamp_sources=config[settings.DATA_STREAM_TIMESTAMP_FIELDS])
        has_streams = usage.endswith("DATASTREAM") if is_external else bool(dataset)
        if streams.timestamp_sources and not has_streams:
            raise ConfigError("data.stream.timestamp.field", "this setting needs a data stream")
        generates_ids = config[settings.USE_AUTOGENERATED_IDS] and config[settings.WRITE_METHOD] == "insert"
        return Layout(
            names=_names(config, external if is_external else settings.TOPIC_INDEX_MAP),
            pattern=_checked(pattern, "data.stream.dataset"),
            is_external=is_external,
            data_streams=streams if has_streams else None,
            ids="none" if generates_ids else "record.key",
            ids_without_key="none" if generates_ids else "topic.partition.offset",
        )


class OpensearchSinkConnector(_BulkConnector):
    """Writes records as documents to OpenSearch or Elasticsearch, with the settings of Aiven's connector."""

    settings = OPENSEARCH
    transport = OPENSEARCH_TRANSPORT

    def layout(self, config: Values) -> Layout:
        has_streams, prefix = config[settings.DATA_STREAM_ENABLED], config[settings.DATA_STREAM_PREFIX]
        streams = DataStreams(
            timestamp_field=config[settings.DATA_STREAM_TIMESTAMP_FIELD],
            template=config[settings.DATA_STREAMS_EXISTING_INDEX_TEMPLATE_NAME],
        )
        return Layout(
            names=_names(config, settings.TOPIC_INDEX_MAP),
            pattern=_checked(f"{prefix}-${{topic}}" if has_streams and prefix else "${topic}", "data.stream.prefix"),
            data_streams=streams if has_streams else None,
            ids_without_key=config[settings.KEY_IGNORE_ID_STRATEGY],
        )


def _names(config: Values, setting: Setting[tuple[str, ...]]) -> dict[str, str]:
    return {topic: _checked(name, setting.name) for topic, name in topic_map(config[setting]).items()}


def _checked(name: str, setting: str) -> str:
    try:
        check_name(name)
    except ValueError as error:
        raise ConfigError(setting, str(error)) from None
    return name
