"""A client does not fall below the versions of TLS that ``ssl.enabled.protocols`` lists."""

import ssl

import pytest

from harness.store_oracle import connect, located, server_tls
from ottla.client._config.security import tls_settings


def negotiated(of_server: str, of_client: str) -> str | None:
    server = server_tls({"ssl.keystore.location": "alice.pem", "ssl.enabled.protocols": of_server})
    client = tls_settings(located({"ssl.truststore.location": "root.crt", "ssl.enabled.protocols": of_client}))
    return connect(server.server_context(), client.context())[0].version()


def test_a_client_with_only_tls_1_3_refuses_an_older_server() -> None:
    assert negotiated("TLSv1.2,TLSv1.3", "TLSv1.3") == "TLSv1.3"
    assert negotiated("TLSv1.2", "TLSv1.2, TLSv1.3") == "TLSv1.2"
    with pytest.raises(ssl.SSLError):
        negotiated("TLSv1.2", "TLSv1.3")
