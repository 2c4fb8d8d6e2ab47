"""For the same store, Ottla trusts the peers that Apache Kafka trusts, and presents the key that it presents.

Each row is tried in a server and in a client, with real handshakes. Java's answers are recorded. The deliberate
differences are listed here and in `docs/reference/security.md`.
"""

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from harness.recordings import Recording
from harness.store_oracle import STORES, Kafka, Names, Settings, handshake

pytest.importorskip("cryptography", reason="PKCS12 needs the pkcs12 extra")

Handshake = Callable[[Settings, Settings], Names]
REQUIRED = {"ssl.client.auth": "required"}
PEERS = sorted(path.stem for path in STORES.glob("*.pem"))


def store(role: str, file: str, password: str | None = "store-secret", kind: str | None = None) -> dict[str, str]:
    by_suffix = {"jks": "JKS", "jceks": "JCEKS", "p12": "PKCS12"}
    kind = kind or by_suffix.get(file.rpartition(".")[2], "PEM")
    settings = {f"ssl.{role}.location": file, f"ssl.{role}.type": kind}
    return settings if password is None or kind == "PEM" else {**settings, f"ssl.{role}.password": password}


def text(*files: str) -> str:
    """Return each file on one line, as a properties file joins the lines of a value."""
    return "\n".join((STORES / file).read_text().replace("\n", " ") for file in files)


def trusted_text(*files: str) -> dict[str, str]:
    return {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": text(*files)}


truststore = partial(store, "truststore")
keystore = partial(store, "keystore")
EVERY_STORE = sorted(path.name for path in STORES.iterdir() if path.suffix in (".jks", ".p12", ".jceks"))
ONE_LINE = text("root.crt", "other-root.crt").replace("\n", " ")
TRUST_STORES = {
    **{file: truststore(file) for file in EVERY_STORE},
    **{path.name: truststore(path.name) for path in sorted(STORES.glob("*.crt"))},
    "a PEM key store": truststore("bob.pem"),
    "PEM without a certificate": truststore("bob-encrypted.key"),
    "PEM text": trusted_text("root.crt", "other-root.crt"),
    "PEM text on one line": trusted_text("root.crt") | {"ssl.truststore.certificates": ONE_LINE},
    "a root before and after its renewal": trusted_text("root-before-renewal.crt", "root.crt"),
    "a root after and before its renewal": trusted_text("root.crt", "root-before-renewal.crt"),
    "JKS as the type PKCS12": truststore("root.jks", kind="PKCS12"),
    "PKCS12 as the type JKS": truststore("root.p12", kind="JKS"),
    "JKS without a password": truststore("root.jks", None),
    "JKS with an empty password": truststore("root.jks", ""),
    "JKS with a wrong password": truststore("root.jks", "wrong"),
    "PKCS12 without a password": truststore("root.p12", None),
    "PKCS12 with a wrong password": truststore("root.p12", "wrong"),
    "unprotected PKCS12 without a password": truststore("root-unprotected.p12", None),
    "a JKS key store without a password": truststore("bob-and-other-root.jks", None),
    "a PKCS12 key store without a password": truststore("bob-and-other-root.p12", None),
}
OF_ROOT = {"alice", "bob", "rsa", "server-only"}
TRUSTED_ONLY_BY_JAVA = {
    # Java ignores the dates and the constraints of a trusted certificate.
    "only-expired-root.jks": {"of-expired-root"},
    "expired-root.crt": {"of-expired-root"},
    "root-before-renewal.crt": OF_ROOT,
    "expired.crt": {"expired"},
    "constrained-root.crt": {"of-constrained-root"},
    # OpenSSL also checks the rest of the chain that a directly trusted peer sends.
    "signed-by-alice.crt": {"signed-by-alice"},
    # Refused, with the command that converts it.
    "root.jceks": OF_ROOT,
}
TRUSTED_ONLY_BY_JAVAS_SERVER = {
    # Java ignores the extended key usage of a peer that is trusted directly.
    "server-only.crt": {"server-only"},
    # OpenSSL's client completes this chain with the true root from its trust store, whose signature does not fit.
    "impostor.crt": {"impostor"},
}
TRUSTED_ONLY_BY_OTTLA = {
    # A store with nothing but unmarked certificates is trusted, with a warning. Java finds it empty.
    "root-openssl.p12": OF_ROOT,
    "root-openssl-named.p12": OF_ROOT,
    # An empty password counts as none. Java takes it as a wrong one.
    "JKS with an empty password": OF_ROOT,
    # Java reads only the last certificate of a line.
    "PEM text on one line": OF_ROOT,
}
TRUSTED_ONLY_BY_THE_CLIENT = {
    # The client leaves a PEM file to OpenSSL, as librdkafka does.
    "signing-root.crt": {"of-signing-root"},
}

KEY_STORES = {
    **{file: keystore(file) for file in EVERY_STORE},
    "PEM": keystore("bob.pem"),
    "PEM text with an encrypted key": {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.key": text("bob-encrypted.key"),
        "ssl.keystore.certificate.chain": text("bob.crt", "intermediate.crt"),
        "ssl.key.password": "key-secret",
    },
    "JKS as the type PKCS12": keystore("bob.jks", kind="PKCS12"),
    "PKCS12 as the type JKS": keystore("bob.p12", kind="JKS"),
    "JKS with the key's own password": keystore("bob-key-password.jks") | {"ssl.key.password": "key-secret"},
    "JKS with a wrong password": keystore("bob.jks", "wrong") | {"ssl.key.password": "store-secret"},
    "JKS with a wrong key password": keystore("bob.jks") | {"ssl.key.password": "wrong"},
    "JKS with only a key password": keystore("bob.jks", None) | {"ssl.key.password": "store-secret"},
    "PKCS12 with a wrong password": keystore("bob.p12", "wrong") | {"ssl.key.password": "store-secret"},
    "PKCS12 with a wrong key password": keystore("bob.p12") | {"ssl.key.password": "wrong"},
    "PKCS12 without a password": keystore("bob.p12", None),
    "PKCS12 with an empty password": keystore("bob-empty-password.p12", ""),
    "PKCS12 with a password outside ASCII": keystore("bob-umlaut.p12", "geheimnisträger"),
}
USABLE_ONLY_IN_OTTLA = {"bob-unencrypted.p12", "JKS with only a key password", "PKCS12 with a wrong key password"}


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    kafka = Kafka()
    yield kafka
    kafka.close()


def trusted_peers(connect: Handshake, settings: Settings, side: str) -> set[str]:
    """Return the peers that a server or a client with this trust store accepts."""
    if side == "server":
        server = {**keystore("alice.pem"), **settings, **REQUIRED}
        return {peer for peer in PEERS if connect(server, keystore(f"{peer}.pem") | truststore("root.crt"))}
    return {peer for peer in PEERS if connect(keystore(f"{peer}.pem"), settings)}


def presented(connect: Handshake, settings: Settings, side: str) -> str | None:
    """Return the name under which a peer that trusts only the roots sees a server or a client with this key store."""
    roots = trusted_text("root.crt", "other-root.crt")
    if side == "server":
        names = connect(settings, roots)
        return names and names[0]
    names = connect(keystore("alice.pem") | roots | REQUIRED, {**settings, **roots})
    return names and names[1]


@pytest.mark.parametrize("side", ["server", "client"])
@pytest.mark.parametrize("case", TRUST_STORES)
def test_a_trust_store_trusts_the_same_peers(kafka: Kafka, recording: Recording, case: str, side: str) -> None:
    java = trusted_peers(partial(kafka.handshake, recording), TRUST_STORES[case], side)
    ours = trusted_peers(handshake, TRUST_STORES[case], side)
    only_java = TRUSTED_ONLY_BY_JAVA.get(case, set())
    only_ours = TRUSTED_ONLY_BY_OTTLA.get(case, set())
    if side == "server":
        only_java = (only_java - {"server-only"}) | TRUSTED_ONLY_BY_JAVAS_SERVER.get(case, set())
        only_ours = only_ours - {"server-only"}
    else:
        only_ours = only_ours | TRUSTED_ONLY_BY_THE_CLIENT.get(case, set())
    assert (java - ours, ours - java) == (only_java, only_ours)


@pytest.mark.parametrize("side", ["server", "client"])
@pytest.mark.parametrize("case", KEY_STORES)
def test_a_key_store_presents_the_same_certificate(kafka: Kafka, recording: Recording, case: str, side: str) -> None:
    java = presented(partial(kafka.handshake, recording), KEY_STORES[case], side)
    ours = presented(handshake, KEY_STORES[case], side)
    if case in USABLE_ONLY_IN_OTTLA:
        assert (java, ours) == (None, "bob")
    else:
        assert ours == java


def test_the_comparison_sees_accepted_and_rejected_peers(kafka: Kafka, recording: Recording) -> None:
    java = partial(kafka.handshake, recording)
    assert trusted_peers(java, truststore("root.jks"), "server") == {"alice", "bob", "rsa"}
    assert trusted_peers(java, truststore("root.jks"), "client") == {"alice", "bob", "rsa", "server-only"}
    assert presented(java, keystore("bob.p12"), "client") == "bob"
