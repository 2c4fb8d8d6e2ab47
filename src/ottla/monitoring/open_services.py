"""Finds open services: those without authentication on a cluster with logins. They lend their own to every caller.

An open service is a member of a group, which finds it even on another machine's loopback address. Its user may lack the
ACL for that, and other vendors' services have no such group, so the known addresses are also asked without credentials.
"""

import asyncio
import socket
import ssl
import warnings
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlsplit

from ottla.client import Admin, KafkaError
from ottla.model.hosts import is_loopback
from ottla.monitoring.discovery import DISCOVERY_SECONDS, Address, instances
from ottla.monitoring.presence import announce
from ottla.monitoring.reports import CONNECT_SECONDS
from ottla.operations.findings import not_checked, warning
from ottla.operations.rows import HealthRow
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError
from ottla.services.health_path import HEALTH_PATH
from ottla.services.security.settings import AUTHENTICATION

CHECK: Final = "open services"
GROUP_PREFIX: Final = "_ottla-open-"
"""The name of the service follows."""
PROTOCOL_TYPE: Final = "ottla-open"
_PROBED_PATHS: Final = {"registry": "/config", "connect": "/connectors", "sql": "/status", "console": "/api/v1/topics"}
_FIX: Final = f"start it with {AUTHENTICATION}=basic, bearer or certificate."


async def announce_open(clients: Mapping[str, Any], service: str, address: str) -> None:
    """Be known as an open service until cancelled."""
    await announce(clients, GROUP_PREFIX + service, PROTOCOL_TYPE, address)


async def judge_open_services(admin: Admin, urls: Mapping[str, Sequence[str]]) -> list[HealthRow]:
    """Return a warning for each open service. ``urls`` has the addresses to ask, by the name of the service."""
    rows = []
    try:
        async with asyncio.timeout(DISCOVERY_SECONDS):
            groups = [group.group_id for group in await admin.list_groups() if group.protocol_type == PROTOCOL_TYPE]
            members = await instances(admin, groups, PROTOCOL_TYPE)
    except (KafkaError, OSError) as error:
        reason = f"the cluster's groups cannot be read: {str(error) or 'a broker does not respond'}"
        rows.append(not_checked(CHECK, reason, "check the brokers and the user's permission to describe groups."))
        members = {}
    for group, addresses in sorted(members.items()):
        rows += [_finding(group.removeprefix(GROUP_PREFIX), f"{host}, port {port}") for host, port in addresses]
    others = [
        (service, url)
        for service, known in urls.items()
        for url in dict.fromkeys(known)
        if not any(_is_at(url, address) for address in members.get(GROUP_PREFIX + service, ()))
    ]
    answers = await asyncio.gather(*(asyncio.to_thread(_serves_anyone, service, url) for service, url in others))
    return rows + [_finding(service, url) for (service, url), is_open in zip(others, answers, strict=True) if is_open]


def _is_at(url: str, address: Address) -> bool:
    """Return True if a URL certainly names a member. One that has another name for its host is reported twice."""
    parts = urlsplit(url)
    host = parts.hostname or ""
    machine = socket.gethostname() if is_loopback(host) else host
    return (machine.lower(), parts.port) == (address[0].lower(), address[1])


def _finding(service: str, address: str) -> HealthRow:
    finding = f"the {service} service at {address} has no authentication: anyone who reaches it uses its Kafka login"
    return warning(CHECK, finding, _FIX)


def _serves_anyone(service: str, url: str) -> bool:
    """Return True if a request without credentials succeeds. Blocking."""
    client = HttpClient(Endpoint(url), connect_seconds=CONNECT_SECONDS, read_seconds=CONNECT_SECONDS, tls=_any_server)
    try:
        # Any other request would start a service of `ottla start` that has not been needed yet.
        if client.request("GET", HEALTH_PATH).status == HTTPStatus.NO_CONTENT:
            return False
        return client.request("GET", _PROBED_PATHS[service]).status == HTTPStatus.OK
    except TransportError:
        return False


def _any_server() -> ssl.SSLContext:
    """Return a context without a client certificate and without verification: the request has nothing to protect."""
    # urllib3 would warn on stderr. A filter cannot be limited to one thread's request.
    warnings.filterwarnings("ignore", "Unverified HTTPS request")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
