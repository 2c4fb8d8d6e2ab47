"""The settings of a producer's sender, the check that they agree, and codecs by name."""

from msgspec import Struct

from ottla.client._errors import ConfigError
from ottla.records.compression import Codec


class SenderSettings(Struct, frozen=True, kw_only=True):
    """The options for sending batches. ``acks`` is -1 (all), 1 or 0."""

    acks: int
    idempotent: bool
    retries: int
    in_flight_max: int
    request_bytes_max: int
    request_seconds: float
    delivery_seconds: float
    retry_seconds: float = 0.1
    retry_seconds_max: float = 1.0
    metadata_seconds: float = 300.0


def check_settings(settings: SenderSettings, transactional_id: str | None) -> None:
    """Raise ``ConfigError`` for settings that contradict each other."""
    if settings.idempotent and (settings.acks != -1 or settings.in_flight_max > 5):
        raise ConfigError("an idempotent producer needs acks='all' and at most five requests in flight")
    if settings.idempotent and settings.retries < 1:
        raise ConfigError("retries=0: an idempotent producer must be able to retry")
    if transactional_id is not None and not settings.idempotent:
        raise ConfigError(
            "a transactional producer is idempotent: acks='all', retries, at most five requests in flight"
        )
    if transactional_id == "":
        raise ConfigError("transactional_id must not be empty")


def codec_of(name: str) -> Codec:
    """Return the codec with this name. Raises ``ConfigError``."""
    try:
        return Codec[name.upper()]
    except KeyError:
        raise ConfigError(
            f"unknown compression codec {name!r}; valid values are none, gzip, snappy, lz4 and zstd"
        ) from None
