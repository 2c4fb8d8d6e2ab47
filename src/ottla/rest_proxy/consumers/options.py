"""The options with which an instance is created. Clients send numbers and booleans also as strings."""

from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta, Struct, field

from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.media_types import Format

WAIT_MS_MAX: Final = 300_000
"""The longest wait of one request for records."""
_V1_RESETS: Final = {"smallest": "earliest", "largest": "latest"}

Name = Annotated[str, Meta(pattern=r"^(?!\.\.?$)[^\x00-\x1f]{1,255}$")]
"""HTTP clients remove ``.`` and ``..`` from a path."""


class InstanceOptions(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What is not given is taken from the proxy's settings."""

    name: Name | None = None
    id: Name | None = None
    """The name, in the v1 API."""
    format: Format = Format.BINARY
    auto_offset_reset: str | None = field(default=None, name="auto.offset.reset")
    auto_commit: bool | None = field(default=None, name="auto.commit.enable")
    isolation_level: str | None = field(default=None, name="isolation.level")
    bytes_min: Annotated[int, Meta(ge=-1)] = field(default=-1, name="fetch.min.bytes")
    """Of a response that is sent before the timeout. It always waits for one record."""
    wait_ms: Annotated[int, Meta(ge=0, le=WAIT_MS_MAX)] | None = field(default=None, name="consumer.request.timeout.ms")

    def consumer_config(self) -> dict[str, Any]:
        """Return the options that are settings of Kafka's consumer, which checks their values."""
        config = {
            "auto.offset.reset": _V1_RESETS.get(self.auto_offset_reset or "", self.auto_offset_reset),
            "enable.auto.commit": self.auto_commit,
            "isolation.level": self.isolation_level,
        }
        return {name: value for name, value in config.items() if value is not None}

    def wait_seconds(self, timeout_ms: int | None, default_ms: int) -> float:
        """Return how long a request waits: the shorter of its own timeout and the instance's, else the default."""
        given = [value for value in (timeout_ms, self.wait_ms) if value is not None]
        return min(given, default=default_ms) / 1000


def parse_options(body: dict[str, Any]) -> InstanceOptions:
    """Return the options of a request's body. Raises ``HttpError``."""
    given = {name: value for name, value in body.items() if value is not None}
    if isinstance(embedded := given.get("format"), str):
        given["format"] = embedded.lower()
    try:
        options = msgspec.convert(given, InstanceOptions, strict=False)
    except msgspec.ValidationError as error:
        names = ", ".join(option.encode_name for option in msgspec.structs.fields(InstanceOptions))
        raise Code.INVALID_CONSUMER_CONFIG.error(f"{error}; the options are {names}") from None
    if options.name and options.id and options.name != options.id:
        raise Code.INVALID_CONSUMER_CONFIG.error("id is an older spelling of name: send only one of them")
    return options
