"""Connections that never complete TLS or SASL cost bounded memory, and other clients are still served."""

from __future__ import annotations

import contextlib
import os
import resource
import socket
from pathlib import Path

import pytest

from harness.clusters import OttlaNode
from harness.credentials import Authority, client_hello, jaas
from harness.listening import frame
from harness.processes import free_port, peak_bytes, reset_peak
from ottla.client import Plain, Tls
from ottla.client.sync import Admin
from ottla.wire.frame import RequestHeader, encode_request
from ottla.wire.messages.sasl_handshake_request import SaslHandshakeRequest

CONNECTIONS = 2000
GROWTH_BYTES_MAX = 64 << 20

pytestmark = pytest.mark.skipif(not os.path.exists("/proc/self/clear_refs"), reason="memory peaks need Linux's /proc")


@pytest.mark.parametrize("stalls_in", ["handshake", pytest.param("login", marks=pytest.mark.soak)])
def test_half_open_connections(tmp_path: Path, stalls_in: str) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, 8192)), hard))
    authority, port = Authority(tmp_path / "authority"), free_port()
    config = authority.stores() | {
        "listeners": f"SASL_SSL://127.0.0.1:{port}",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", user_alice="secret"),
    }
    context = Tls(ca_file=authority.file("ca.pem")).context()
    hello = client_hello(context)
    login = (
        encode_request(RequestHeader(17, 1, 1, ""), SaslHandshakeRequest(mechanism="PLAIN")) + frame(bytes(65_536))[:-1]
    )
    node = OttlaNode(tmp_path / "data", port=port, config=config)
    with contextlib.ExitStack() as stack:
        node.start()
        stack.callback(node.kill)
        admin = stack.enter_context(Admin(node.bootstrap, tls=context, sasl=Plain("alice", "secret")))
        admin.list_topics()
        before = node.usage().resident_bytes
        reset_peak(node.pid)
        for _ in range(CONNECTIONS):
            stalled = stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60))
            if stalls_in == "handshake":
                stalled.sendall(hello)
            else:
                stalled = stack.enter_context(context.wrap_socket(stalled, server_hostname="localhost"))
                stalled.sendall(login)
        assert admin.list_topics() == [], "an authenticated connection does not wait"
        assert stalled.recv(1), "the last connection has been served"
        with Admin(node.bootstrap, tls=context, sasl=Plain("alice", "secret")) as newcomer:
            assert newcomer.list_topics() == []
        grown = peak_bytes(node.pid) - before
        print(f"grown by {grown >> 20} MiB")
        assert grown < GROWTH_BYTES_MAX
