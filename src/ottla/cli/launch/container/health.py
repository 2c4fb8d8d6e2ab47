"""The health check of the image, and the probes of Kubernetes.

They need neither an address nor credentials: a node that is ready leaves the address of its first listener in a file,
and every listener answers ApiVersions or a ClientHello before a login. The file also lists the replicas that the node
has yet to catch up on since its start. With `--brokers`, each node has a further file for those. See
docs/design/architecture.md#probes.
"""

import json
import socket
import struct
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from ottla.config.listeners import Listener
    from ottla.metadata.image import ClusterImage

CHECK_SECONDS: Final = 5.0
CATCH_UP_POLL_SECONDS: Final = 0.5
_API_VERSIONS: Final = 18
_CORRELATION_ID: Final = 1


def forget_ready() -> None:
    """Remove the files of an earlier run: a restarted container keeps its temporary files."""
    for file in _ready_files():
        file.unlink(missing_ok=True)


def record_ready(
    listener: "Listener", port: int, find_lagging: Callable[[], Sequence[str]], member: int | None = None
) -> None:
    """Tell the health check that the node serves ``listener``, which is bound to ``port``.

    The running loop repeats this until ``find_lagging`` returns no replica. From then on the node counts as in sync.
    ``member`` is the number of a node of ``--brokers``, which alone does not make the container ready.
    """
    import asyncio

    from ottla.config.addresses import LOCAL_ADDRESSES

    lagging = find_lagging()
    host = LOCAL_ADDRESSES.get(listener.host, listener.host)
    ready = {"host": host, "port": port, "tls": listener.protocol.endswith("SSL"), "lagging": lagging}
    if lagging:
        asyncio.get_running_loop().call_later(CATCH_UP_POLL_SECONDS, record_ready, listener, port, find_lagging, member)
    file = _ready_file(member)
    temporary = file.with_suffix(".tmp")
    temporary.write_text(json.dumps(ready))
    temporary.replace(file)


def lagging_replicas(image: "ClusterImage", node_id: int) -> list[str]:
    """Return the partitions of which a node has a replica that has yet to rejoin the ISR.

    A partition without a leader has nothing to copy from, and the new replica of a reassignment was never in the ISR.
    """
    from ottla.metadata.image import NO_LEADER

    return [
        f"{topic.name}-{index}"
        for topic in image.topics.values()
        for index, partition in enumerate(topic.partitions)
        if node_id in partition.replicas and node_id not in (*partition.isr, *partition.adding_replicas)
        if partition.leader != NO_LEADER
    ]


def check_health(*, in_sync: bool = False) -> str | None:
    """Return why the node of this container is not healthy, or None. With ``in_sync`` it must also have caught up."""
    try:
        ready = json.loads(_ready_file().read_text())
        lagging = [replica for file in _ready_files() for replica in json.loads(file.read_text())["lagging"]]
    except OSError, ValueError:
        return "the node is not ready; this check needs `ottla start --container`"
    if in_sync and lagging:
        return f"replicas that are not in sync yet: {len(lagging)}, such as {lagging[0]}"
    try:
        with socket.create_connection((ready["host"], ready["port"]), timeout=CHECK_SECONDS) as connection:
            if _answers_with_tls(connection) if ready["tls"] else _answers(connection):
                return None
            return f"{ready['host']}:{ready['port']} does not answer"
    except OSError as error:
        return f"{ready['host']}:{ready['port']}: {error}"


def _answers_with_tls(connection: socket.socket) -> bool:
    """Return True if the node answers a ClientHello. The kernel accepts connections for a node that hangs, too.

    The handshake is not completed: a listener that requires a client certificate would log each check as a failure.
    """
    import ssl

    hello = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), hello, server_hostname="localhost")
    with suppress(ssl.SSLWantReadError):
        client.do_handshake()
    connection.sendall(hello.read())
    return bool(connection.recv(65536))


def _answers(connection: socket.socket) -> bool:
    # Version 0 has no body. Its header ends with the length of the client id, which is null.
    header = struct.pack(">hhih", _API_VERSIONS, 0, _CORRELATION_ID, -1)
    connection.sendall(struct.pack(">i", len(header)) + header)
    with connection.makefile("rb") as response:
        size = int.from_bytes(response.read(4))
        return response.read(min(size, 65536)).startswith(struct.pack(">i", _CORRELATION_ID))


def _ready_file(member: int | None = None) -> Path:
    return Path(tempfile.gettempdir(), "ottla-ready.json" if member is None else f"ottla-ready-{member}.json")


def _ready_files() -> list[Path]:
    return sorted(Path(tempfile.gettempdir()).glob("ottla-ready*.json"))
