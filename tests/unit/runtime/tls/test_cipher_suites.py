"""``ssl.cipher.suites`` limits what servers and clients negotiate, or is refused with its replacement."""

import ssl
import sys

import pytest

from harness.store_oracle import connect, located, server_tls
from ottla.client._config.security import tls_settings
from ottla.settings.errors import ConfigError

AES_128, AES_256, CHACHA = "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"
OF_TLS_1_2 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"

pytestmark = pytest.mark.parametrize("side", ["server", "client"])


def negotiated(side: str, suites: str, other_side: str = "") -> tuple[str, str]:
    """Return the suite and the version of a connection."""
    of_server, of_client = (suites, other_side) if side == "server" else (other_side, suites)
    server = server_tls({"ssl.keystore.location": "alice.pem", "ssl.cipher.suites": of_server})
    client = tls_settings(located({"ssl.truststore.location": "root.crt", "ssl.cipher.suites": of_client}))
    cipher = connect(server.server_context(), client.context())[0].cipher()
    assert cipher is not None
    return cipher[:2]


def test_a_version_without_a_suite_is_turned_off(side: str) -> None:
    of_tls_1_3 = f"{AES_128},{AES_256},{CHACHA}"
    assert negotiated(side, OF_TLS_1_2) == ("ECDHE-ECDSA-AES128-GCM-SHA256", "TLSv1.2")
    assert negotiated(side, of_tls_1_3)[1] == "TLSv1.3"
    with pytest.raises(ssl.SSLError):
        negotiated(side, of_tls_1_3, OF_TLS_1_2)


def test_a_single_suite_of_tls_1_3_is_used_or_refused_with_its_replacement(side: str) -> None:
    if sys.version_info >= (3, 15):
        assert negotiated(side, AES_128) == (AES_128, "TLSv1.3")
        with pytest.raises(ssl.SSLError):
            negotiated(side, AES_128, CHACHA)
    else:
        with pytest.raises(ConfigError, match=rf"ssl\.cipher\.suites: .*Python 3\.15.* add {AES_256},{CHACHA} to"):
            negotiated(side, AES_128)


def test_an_unknown_suite_is_named(side: str) -> None:
    with pytest.raises(ConfigError, match="TLS_AES_512_GCM_SHA1 is unknown"):
        negotiated(side, f"{AES_128},{AES_256},{CHACHA},TLS_AES_512_GCM_SHA1")
