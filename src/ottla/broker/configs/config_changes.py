"""Check a request that changes configurations, forward it to the controller and answer it. Serves the old and the
incremental request.

Each resource has a result of its own. Those that the handler refuses are answered with its reason, the others go to the
controller together. A resource that occurs twice is refused both times.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

from msgspec import Struct

from ottla.config.broker import BrokerConfig
from ottla.config.describe import ConfigLayers
from ottla.config.dynamic import check_broker_settings
from ottla.config.key import ConfigError
from ottla.metadata.controller.state import Problem
from ottla.metadata.image import ClusterImage, ConfigResource, ResourceType
from ottla.wire.errors import ErrorCode, KafkaError


class Resource(Protocol):
    """One resource of either request."""

    resource_type: int
    resource_name: str


class ResourceResponse(Protocol):
    """One resource of either response."""

    def __init__(
        self, *, error_code: int, error_message: str | None, resource_type: int, resource_name: str
    ) -> None: ...


class BrokerSettings(Struct, frozen=True, kw_only=True):
    """The checks of a broker before it forwards a change of its own settings or of those of all brokers.

    ``static_config`` has the broker keys from this node's configuration file and command line. ``check_listeners``
    raises ``ConfigError`` for a configuration whose certificates cannot be used.
    """

    node_id: int
    static_config: Mapping[str, str]
    image: Callable[[], ClusterImage]
    check_listeners: Callable[[BrokerConfig], None] = lambda _: None

    def current(self, name: str) -> Mapping[str, str]:
        return self.image().config(ConfigResource(ResourceType.BROKER, name))

    def check_node(self, resource_type: int, name: str) -> None:
        """Raise ``KafkaError`` if the request is for another broker, which must change its settings and loggers
        itself."""
        if resource_type == ResourceType.BROKER and not name:
            return
        node_id = node_id_in(name)
        if node_id is None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Node id must be an integer, but it is: {name}")
        if node_id != self.node_id:
            message = f"Unexpected broker id, expected {self.node_id}, but received {name}"
            if resource_type == ResourceType.BROKER_LOGGER:
                message = f"Unexpected node id. Expected {self.node_id}, but received {name}"
            raise KafkaError(ErrorCode.INVALID_REQUEST, message)

    def check(self, name: str, after: Mapping[str, str]) -> None:
        """Raise ``KafkaError`` if ``after`` cannot be the dynamic settings of broker ``name``, or of all brokers (no
        name)."""
        layers = ConfigLayers(
            static=self.static_config, cluster=self.current(""), broker=self.current(str(self.node_id))
        )
        try:
            self.check_listeners(check_broker_settings(after, layers, per_broker=bool(name)))
        except ConfigError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, error.message) from error


def node_id_in(name: str) -> int | None:
    """Return the node id in the name of a resource, or None. Integers are read as in Java, without spaces."""
    return int(name) if re.fullmatch(r"[+-]?[0-9]{1,10}", name) else None


async def change_configs[RequestedT: Resource, ChangeT, Answer: ResourceResponse](
    resources: Sequence[RequestedT],
    prepare: Callable[[RequestedT], ChangeT | None],
    submit: Callable[[list[tuple[ConfigResource, ChangeT]]], Awaitable[Any]],
    answer: type[Answer],
) -> list[Answer]:
    """Change ``resources`` and return their results.

    ``prepare`` returns the change for the controller, or None if there is nothing left to do. It raises ``KafkaError``
    to refuse a resource. ``submit`` sends the changes and returns ``list[tuple[ConfigResource, Problem | None]]``."""
    counts = Counter((resource.resource_type, resource.resource_name) for resource in resources)
    problems: list[Problem | None] = [None] * len(resources)
    forwarded: dict[int, tuple[ConfigResource, ChangeT]] = {}
    for position, resource in enumerate(resources):
        try:
            if counts[resource.resource_type, resource.resource_name] > 1:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
            change = prepare(resource)
        except KafkaError as error:
            problems[position] = Problem.of(error)
            continue
        if change is not None:
            forwarded[position] = (ConfigResource(resource.resource_type, resource.resource_name), change)
    if forwarded:
        for position, problem in zip(forwarded, await _decided(submit, list(forwarded.values())), strict=True):
            problems[position] = problem
    return [
        answer(
            error_code=0 if problem is None else int(problem.code),
            error_message=None if problem is None else problem.message,
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
        )
        for resource, problem in zip(resources, problems, strict=True)
    ]


async def _decided[ChangeT](
    submit: Callable[[list[tuple[ConfigResource, ChangeT]]], Awaitable[Any]],
    changes: list[tuple[ConfigResource, ChangeT]],
) -> list[Problem | None]:
    try:
        return [problem for _, problem in await submit(changes)]
    except KafkaError as error:
        return [Problem.of(error)] * len(changes)
