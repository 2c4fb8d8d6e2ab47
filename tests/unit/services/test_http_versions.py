"""New connections of the services. Covers: services/http_versions."""

import asyncio
import socket
from unittest.mock import Mock

from uvicorn.server import ServerState

from ottla.services.http_versions import VersionDetector


async def test_the_system_probes_a_client_that_may_have_vanished() -> None:
    """An idle push query writes nothing, so no failed write would end it."""
    config = Mock(limit_concurrency=None, timeout_keep_alive=3600)
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.create_connection(listening.getsockname()):
        accepted, _ = listening.accept()
        transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
            lambda: VersionDetector(config, ServerState()), accepted
        )
        try:
            assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL) == 10
        finally:
            transport.close()
            await asyncio.sleep(0)
