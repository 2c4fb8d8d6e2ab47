"""The APIs of the share coordinator, which only brokers call. These rows are part of ``table``."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from ottla.broker.parts import Build, Parts
from ottla.broker.server.dispatch import Handler
from ottla.wire.apis import ApiKey

if TYPE_CHECKING:
    from ottla.broker.coordinators.share.state_api import StateApi


def _initialize(parts: Parts) -> Handler:
    from ottla.broker.handlers.initialize_share_group_state import API

    return _handler(API, parts)


def _read(parts: Parts) -> Handler:
    from ottla.broker.handlers.read_share_group_state import API

    return _handler(API, parts)


def _write(parts: Parts) -> Handler:
    from ottla.broker.handlers.write_share_group_state import API

    return _handler(API, parts)


def _delete(parts: Parts) -> Handler:
    from ottla.broker.handlers.delete_share_group_state import API

    return _handler(API, parts)


def _read_summary(parts: Parts) -> Handler:
    from ottla.broker.handlers.read_share_group_state_summary import API

    return _handler(API, parts)


def _handler(api: "StateApi[Any]", parts: Parts) -> Handler:
    from ottla.broker.coordinators.share.state_api import StateHandler

    return StateHandler(api=api, coordinator=parts.shares.coordinator)


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: (_initialize, "share_state.initialize"),
    ApiKey.READ_SHARE_GROUP_STATE: (_read, "share_state.read"),
    ApiKey.WRITE_SHARE_GROUP_STATE: (_write, "share_state.write"),
    ApiKey.DELETE_SHARE_GROUP_STATE: (_delete, "share_state.delete"),
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: (_read_summary, "share_state.read_summary"),
}
