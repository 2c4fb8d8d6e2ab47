"""The addresses that the name of an ``ip`` entity stands for."""

import asyncio
import socket
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

LOOKUP_SECONDS: Final = 5.0


def literal_address(name: str) -> str | None:
    """Return an IP address in the form in which sockets report their peers, or None if ``name`` is not one."""
    with suppress(ValueError):
        return str(ip_address(name.removeprefix("[").removesuffix("]")))
    return None


async def resolve(name: str) -> list[str]:
    """Return the addresses of an IP address or a host name; none if the host is not known."""
    if (address := literal_address(name)) is not None:
        return [address]
    try:
        async with asyncio.timeout(LOOKUP_SECONDS):
            found = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError, ValueError:
        return []
    return [str(socket_address[0]) for *_, socket_address in found]
