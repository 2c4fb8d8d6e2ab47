"""The APIs with which members of share groups fetch and acknowledge records. These rows are part of ``table``."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from ottla.broker.parts import Build, Parts
from ottla.broker.server.dispatch import Handler
from ottla.wire.apis import ApiKey

if TYPE_CHECKING:
    from ottla.broker.shares.delivery.service import ShareDelivery


def _share_fetch(parts: Parts) -> Handler:
    from ottla.broker.handlers.share_fetch import ShareFetchHandler

    return ShareFetchHandler(
        delivery=_delivery(parts), leader_hints=parts.leader_hints, bytes_max=parts.config.fetch.bytes_max
    )


def _share_acknowledge(parts: Parts) -> Handler:
    from ottla.broker.handlers.share_acknowledge import ShareAcknowledgeHandler

    return ShareAcknowledgeHandler(delivery=_delivery(parts), leader_hints=parts.leader_hints)


def _delivery(parts: Parts) -> "ShareDelivery":
    from ottla.broker.shares.delivery.service import ShareDelivery

    shares = parts.shares
    if not isinstance(shares.delivery, ShareDelivery):
        shares.delivery = ShareDelivery(shares)
        shares.follow(shares.delivery)
    return shares.delivery


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    ApiKey.SHARE_FETCH: (_share_fetch, "share_records.consume"),
    ApiKey.SHARE_ACKNOWLEDGE: (_share_acknowledge, "share_records.consume"),
}
