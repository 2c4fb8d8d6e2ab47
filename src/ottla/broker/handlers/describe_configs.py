"""DescribeConfigs (32), versions 1-4: the configuration of topics, brokers, all brokers, broker loggers, client metrics
and groups.

Behaviour:
- Each value is answered with its source and, on request, with the other places that could set it (synonyms).
- Passwords are answered without a value.
- A broker knows only its own static configuration. Another broker's id is answered with INVALID_REQUEST: clients send
  such requests to the broker itself.

Versions:
- v3: the answer can contain the documentation of each key.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence

from msgspec import Struct

from ottla.broker.configs.config_changes import node_id_in
from ottla.broker.configs.loggers import logger_levels
from ottla.broker.server.request_context import RequestContext
from ottla.config.describe import (
    ConfigEntry,
    ConfigLayers,
    ConfigSource,
    ConfigSynonym,
    describe_broker,
    describe_cluster_default,
    describe_group,
    describe_topic,
)
from ottla.config.key import ConfigError, ConfigType
from ottla.metadata.controller.configs import CLIENT_METRICS_KEYS
from ottla.metadata.image import CLUSTER_DEFAULT, ClusterImage, ConfigResource, ResourceType
from ottla.model.topic_names import topic_name_problem
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.describe_configs_request import DescribeConfigsRequest, DescribeConfigsResource
from ottla.wire.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    DescribeConfigsSynonym,
)

KNOWN_TYPES = frozenset(int(resource_type) for resource_type in ResourceType)

type _Described = dict[tuple[Hashable, frozenset[str]], list[DescribeConfigsResourceResult]]
"""The results of one request by configuration and requested keys. Tools ask for thousands of mostly equal topics."""


class DescribeConfigsHandler(Struct, frozen=True, kw_only=True):
    """``static_config`` has the broker keys from this node's configuration file and command line."""

    node_id: int
    static_config: Mapping[str, str]
    image: Callable[[], ClusterImage]

    def handle(self, context: RequestContext, request: DescribeConfigsRequest) -> DescribeConfigsResponse:
        if any(resource.resource_type not in KNOWN_TYPES for resource in request.resources):
            return DescribeConfigsResponse(results=[_malformed(resource) for resource in request.resources])
        described: _Described = {}
        return DescribeConfigsResponse(
            results=[self._describe(resource, request, described) for resource in request.resources]
        )

    def _describe(
        self, resource: DescribeConfigsResource, request: DescribeConfigsRequest, described: _Described
    ) -> DescribeConfigsResult:
        result = DescribeConfigsResult(resource_type=resource.resource_type, resource_name=resource.resource_name)
        wanted = frozenset(resource.configuration_keys or ())
        try:
            key = self._identity(resource), wanted
            if key not in described:
                entries = self._entries(resource.resource_type, resource.resource_name)
                described[key] = [_result(entry, request) for entry in entries if not wanted or entry.name in wanted]
            result.configs = described[key]
        except KafkaError as error:
            result.error_code, result.error_message = int(error.code), error.message or ""
        except ConfigError as error:
            result.error_code, result.error_message = int(ErrorCode.INVALID_CONFIG), str(error)
        return result

    def _identity(self, resource: DescribeConfigsResource) -> Hashable:
        """Return a value that is equal for resources with equal configurations, or raise for an unknown topic."""
        if resource.resource_type != ResourceType.TOPIC:
            return resource.resource_type, resource.resource_name
        _check_topic(self.image(), resource.resource_name)
        return frozenset(self.image().topic_config(resource.resource_name).items())

    def _entries(self, resource_type: int, name: str) -> Sequence[ConfigEntry]:
        image = self.image()
        match resource_type:
            case ResourceType.TOPIC:
                return describe_topic(image.topic_config(name), self._layers(image))
            case ResourceType.BROKER:
                if not name:
                    return describe_cluster_default(self._layers(image))
                self._check_broker(name, f"{self.node_id} or empty string,")
                return describe_broker(self._layers(image))
            case ResourceType.BROKER_LOGGER:
                if not name:
                    raise KafkaError(ErrorCode.INVALID_REQUEST, "Broker id must not be empty")
                self._check_broker(name, str(self.node_id))
                return [_logger_entry(logger, level) for logger, level in logger_levels().items()]
            case ResourceType.CLIENT_METRICS:
                if not name:
                    message = "Client metrics subscription name must not be empty"
                    raise KafkaError(ErrorCode.INVALID_REQUEST, message)
                return _client_metrics(image.config(ConfigResource(resource_type, name)))
            case ResourceType.GROUP:
                if not name:
                    raise KafkaError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
                return describe_group(image.config(ConfigResource(resource_type, name)), self._layers(image))
        raise AssertionError(f"not a known type of resource: {resource_type}")

    def _layers(self, image: ClusterImage) -> ConfigLayers:
        return ConfigLayers(
            static=self.static_config,
            cluster=image.config(CLUSTER_DEFAULT),
            broker=image.config(ConfigResource(ResourceType.BROKER, str(self.node_id))),
        )

    def _check_broker(self, name: str, expected: str) -> None:
        broker_id = node_id_in(name)
        if broker_id is None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Broker id must be an integer, but it is: {name}")
        if broker_id != self.node_id:
            message = f"Unexpected broker id, expected {expected} but received {name}"
            raise KafkaError(ErrorCode.INVALID_REQUEST, message)


def _malformed(resource: DescribeConfigsResource) -> DescribeConfigsResult:
    """Answer a resource of an unknown type, which makes the whole request invalid."""
    return DescribeConfigsResult(
        error_code=int(ErrorCode.INVALID_REQUEST),
        error_message="This most likely occurs because of a request being malformed by the client library or the "
        "message was sent to an incompatible broker. See the broker logs for more details.",
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


def _check_topic(image: ClusterImage, name: str) -> None:
    problem = topic_name_problem(name)
    if problem is not None:
        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)
    if name not in image.topics:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def _client_metrics(overrides: Mapping[str, str]) -> list[ConfigEntry]:
    return [
        ConfigEntry(
            name=name,
            value=overrides.get(name, default),
            source=ConfigSource.CLIENT_METRICS_CONFIG if name in overrides else ConfigSource.DEFAULT_CONFIG,
            read_only=False,
            sensitive=False,
            type=ConfigType.INT if name == "interval.ms" else ConfigType.LIST,
            documentation="",
            synonyms=(
                (ConfigSynonym(name=name, value=overrides[name], source=ConfigSource.CLIENT_METRICS_CONFIG),)
                if name in overrides
                else ()
            ),
        )
        for name, default in CLIENT_METRICS_KEYS.items()
    ]


def _logger_entry(name: str, level: str) -> ConfigEntry:
    return ConfigEntry(
        name=name,
        value=level,
        source=ConfigSource.DYNAMIC_BROKER_LOGGER_CONFIG,
        read_only=False,
        sensitive=False,
        type=ConfigType.STRING,
        documentation="",
        synonyms=(),
    )


def _result(entry: ConfigEntry, request: DescribeConfigsRequest) -> DescribeConfigsResourceResult:
    synonyms = entry.synonyms if request.include_synonyms else ()
    return DescribeConfigsResourceResult(
        name=entry.name,
        value=entry.value,
        read_only=entry.read_only,
        config_source=entry.source,
        is_sensitive=entry.sensitive,
        synonyms=[
            DescribeConfigsSynonym(name=synonym.name, value=synonym.value, source=synonym.source)
            for synonym in synonyms
        ],
        config_type=entry.type,
        documentation=(entry.documentation or None) if request.include_documentation else None,
    )
