"""Listeners: names, addresses and security protocols."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from ottla.config.key import ConfigError

SECURITY_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
"""In the order of their numbers in the protocol."""
_ADDRESS: Final = r"([^\s:,]+)://(?:\[([\w:.%-]+)\]|([^\s:/\[\]]*|[0-9A-Fa-f]*:[0-9A-Fa-f]*:[\w:.%-]*)):(-?[0-9]{1,5})"
"""As in Kafka, a name is any text that the protocol map can hold, and an IPv6 address needs no brackets."""


class Listener(Struct, frozen=True, kw_only=True):
    """An address with its listener's name. An empty ``host`` means all interfaces, port 0 any free port."""

    name: str
    host: str
    port: int
    protocol: str

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.name}://{host}:{self.port}"


class Voter(Struct, frozen=True, kw_only=True):
    """A member of the metadata quorum."""

    node_id: int
    host: str
    port: int


class MetricsAccess(Struct, frozen=True, kw_only=True):
    """The protection of a node's metrics listener. ``user_info`` is the ``USER:PASSWORD`` that a scrape must send."""

    user_info: str | None = None
    tls: bool = False

    def __repr__(self) -> str:
        return f"MetricsAccess(tls={self.tls}, ...)"


def parse_listeners(key: str, addresses: Sequence[str], protocols: Mapping[str, str]) -> tuple[Listener, ...]:
    """Parse texts of the form ``NAME://HOST:PORT``. Raises ``ConfigError``."""
    listeners = tuple(_parse_listener(key, address, protocols) for address in addresses)
    names = [listener.name for listener in listeners]
    if len(set(names)) != len(names):
        raise ConfigError(key, f"Each listener must have a different name, {key}: {','.join(addresses)}")
    return listeners


def parse_protocol_map(text: str) -> dict[str, str]:
    """Parse ``NAME:PROTOCOL,...`` to a mapping with names in upper case. Raises ``ConfigError``."""
    key = "listener.security.protocol.map"
    protocols = {}
    for entry in filter(None, (part.strip() for part in text.split(","))):
        name, colon, protocol = entry.rpartition(":")
        if not colon or not name or protocol.upper() not in SECURITY_PROTOCOLS:
            raise ConfigError(key, f"{key}: {entry!r} is not of the form NAME:PROTOCOL with one of Kafka's protocols")
        protocols[name.strip().upper()] = protocol.strip().upper()
    return protocols


def parse_metrics_listener(text: str) -> tuple[str, int] | None:
    """Parse ``HOST:PORT``, or return None for an empty text. Raises ``ConfigError``."""
    if not text:
        return None
    match = re.fullmatch(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):([0-9]{1,5})", text, re.ASCII)
    if match is None or int(match[3]) > 65535:
        key = "ottla.metrics.listener"
        raise ConfigError(key, f"{key}: {text!r} is not of the form HOST:PORT, such as 127.0.0.1:9404 or 0.0.0.0:9404")
    return match[1] or match[2], int(match[3])


def parse_metrics_access(user_info: str | None, *, tls: bool) -> MetricsAccess:
    """Raises ``ConfigError``."""
    if user_info is not None and not all(user_info.partition(":")):
        key = "ottla.metrics.basic.auth.user.info"
        raise ConfigError(key, f"{key}: expected USER:PASSWORD")
    return MetricsAccess(user_info=user_info, tls=tls)


def parse_voters(texts: Sequence[str]) -> tuple[Voter, ...]:
    """Parse texts of the form ``ID@HOST:PORT``, which their rule has already checked."""
    voters = []
    for text in texts:
        node_id, _, address = text.partition("@")
        host, _, port = address.rpartition(":")
        voters.append(Voter(node_id=int(node_id), host=host.strip("[]"), port=int(port)))
    return tuple(voters)


def parse_addresses(texts: Sequence[str]) -> tuple[tuple[str, int], ...]:
    """Parse texts of the form ``HOST:PORT``, which their rule has already checked."""
    pairs = (text.rpartition(":") for text in texts)
    return tuple((host.strip("[]"), int(port)) for host, _, port in pairs)


def parse_address(key: str, text: str) -> tuple[str, str, int]:
    """Split ``NAME://HOST:PORT`` into name (in upper case), host and port. Raises ``ConfigError``."""
    match = re.fullmatch(_ADDRESS, text)
    port = int(match[4]) if match else -1
    if match is None or not 0 <= port <= 65535:
        raise ConfigError(key, f"{key}: {text!r} is not of the form NAME://HOST:PORT")
    return match[1].upper(), match[2] or match[3] or "", port


def _parse_listener(key: str, address: str, protocols: Mapping[str, str]) -> Listener:
    name, host, port = parse_address(key, address)
    protocol = protocols.get(name)
    if protocol is None:
        raise ConfigError(
            key,
            f"No security protocol defined for listener {name}",
            suggestion=f"Add {name}:PLAINTEXT to listener.security.protocol.map, or another protocol",
        )
    return Listener(name=name, host=host, port=port, protocol=protocol)
