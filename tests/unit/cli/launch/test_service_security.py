"""Where the security settings of services come from, and where the command line sends credentials."""

from __future__ import annotations

import pytest

from harness.credentials import Authority, jaas
from ottla.cli.connect.foreground import standalone
from ottla.cli.launch.embedded_security import check_stores, secured_settings, with_converter_registry
from ottla.cli.launch.service_properties import check_security_spelling, with_https_settings
from ottla.cli.service_login import registry_login, service_login
from ottla.config.broker import BrokerConfig
from ottla.connect.config.worker_settings import worker_settings
from ottla.console.settings import console_settings
from ottla.console.users import as_user
from ottla.services.security.settings import NoServiceUser, split_security

AUTHENTICATION = "ottla.services.authentication"
SASL = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "PLAIN"}
PLAIN_JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
PROFILE = {
    "bootstrap.servers": "kafka.example:9093",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "alice",
    "sasl.password": "secret",
    "ottla.sql.url": "https://sql.example:8088/",
}


@pytest.fixture(scope="module")
def stores(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return Authority(tmp_path_factory.mktemp("tls")).stores()


def test_the_services_log_in_as_the_node_unless_they_have_a_user() -> None:
    node = SASL | {PLAIN_JAAS: jaas("PLAIN", username="node", password="n", user_node="n")}
    assert secured_settings(BrokerConfig.parse(node))["sasl.username"] == "node"
    own = {"ottla.services.client.sasl.username": "services", "ottla.services.client.sasl.password": "s"}
    settings = secured_settings(BrokerConfig.parse(node | own))
    assert (settings["sasl.username"], settings["sasl.mechanism"], settings[AUTHENTICATION]) == (
        "services",
        "PLAIN",
        "basic",
    )
    with pytest.raises(NoServiceUser, match=r"ottla\.services\.client\.sasl\.username"):
        secured_settings(BrokerConfig.parse(SASL | {PLAIN_JAAS: jaas("PLAIN", user_alice="a")}))


def test_the_login_of_the_node_is_used_with_its_own_mechanism() -> None:
    login = jaas("PLAIN", username="node", password="n", user_node="n")
    node = SASL | {"sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "sasl.jaas.config": login}
    assert secured_settings(BrokerConfig.parse(node))["sasl.mechanism"] == "PLAIN"


def test_a_listener_with_client_certificates_gives_the_services_its_users(stores: dict[str, str]) -> None:
    node = {"listeners": "SSL://127.0.0.1:0", "ssl.client.auth": "required", **stores}
    security, clients = split_security(secured_settings(BrokerConfig.parse(node)))
    assert (security.scheme, security.methods) == ("https", ("certificate",))
    assert clients["ssl.keystore.location"] == stores["ssl.keystore.location"]
    with pytest.raises(ValueError, match="certificate needs HTTPS"):
        secured_settings(BrokerConfig.parse(node | {"ottla.services.tls.enable": "false"}))


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({AUTHENTICATION: "basic"}, "verified by a SASL login, but Kafka's protocol is PLAINTEXT"),
        ({AUTHENTICATION: "bearer"}, "verified by a SASL login"),
        ({AUTHENTICATION: "basci"}, "is not one of"),
        ({AUTHENTICATION: "none,basic"}, "none cannot be combined"),
        ({"ottla.services.ssl.client.auht": "required"}, "unknown setting"),
        ({"ottla.services.ssl.client.auth": "required"}, "HTTPS needs a certificate"),
        ({"ottla.services.ssl.keystore.location": "/missing.pem"}, "No such file"),
    ],
)
def test_a_setting_that_cannot_be_honoured_stops_the_start(settings: dict[str, str], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        check_stores(secured_settings(BrokerConfig.parse(settings)))


def test_https_has_its_prefixed_stores_or_shares_those_of_the_clients() -> None:
    shared = {"listeners": "https://:8083", "security.protocol": "SSL", "ssl.keystore.location": "shared"}
    assert with_https_settings(shared | {"ssl.client.auth": "true"}) == shared | {
        "ottla.services.ssl.keystore.location": "shared",
        "ottla.services.ssl.client.auth": "required",
    }
    own = with_https_settings(shared | {"listeners.https.ssl.keystore.location": "own"})
    assert own == shared | {"ottla.services.ssl.keystore.location": "own"}
    assert "ssl.keystore.location" not in with_https_settings(shared | {"kafkastore.ssl.truststore.location": "ca"})
    with pytest.raises(ValueError, match="needs a certificate"):
        with_https_settings({"listeners": "https://:8083"})


@pytest.mark.parametrize(
    ("url", "is_sent"),
    [
        ("https://kafka.example:8083", True),
        ("https://sql.example:8088", True),
        ("http://kafka.example:8083", False),
        ("https://other.example:8083", False),
        ("http://localhost:8083", False),
    ],
)
def test_credentials_go_only_to_the_services_of_the_cluster(url: str, is_sent: bool) -> None:
    assert (service_login(url, PROFILE).authorization() is not None) == is_sent
    assert ("basic.auth.user.info" in registry_login(url, PROFILE)) == is_sent


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        ("authentication.method", "BASIC", f"set {AUTHENTICATION}=basic"),
        ("rest.extension.classes", "BasicAuthSecurityRestExtension", f"set {AUTHENTICATION}=basic"),
        ("ottla.service.authentication", "basic", f"did you mean {AUTHENTICATION}"),
        ("ssl.client.authentcation", "REQUIRED", "did you mean ssl.client.authentication"),
        ("ssl.client.authentication", "REQUIRED", "needs listeners=https"),
    ],
)
def test_the_advice_for_a_restriction_is_not_to_remove_it(key: str, value: str, advice: str) -> None:
    def check(config: dict[str, str]) -> None:
        check_security_spelling(config)
        split_security(config)

    check(PROFILE | {"ssl.keystore.location": "a.pem", "kafkastore.ssl.truststore.location": "ca.pem"})
    with pytest.raises(ValueError, match=advice):
        check(PROFILE | {key: value})


@pytest.mark.parametrize(
    ("own", "added"),
    [
        ({"schema.registry.url": "https://localhost:8081/"}, {"ssl.truststore.location", "basic.auth.user.info"}),
        ({"schema.registry.url": "https://127.0.0.1:8081", "basic.auth.user.info": "a:b"}, {"ssl.truststore.location"}),
        ({"schema.registry.url": "https://127.0.0.1:8082"}, set()),
        ({"schema.registry.url": "https://127.0.0.1:8081,https://registry.example"}, set()),
        ({}, {"url", "ssl.truststore.location", "basic.auth.user.info"}),
    ],
)
def test_converters_get_the_services_login_only_for_their_registry(own: dict[str, str], added: set[str]) -> None:
    stores = {f"ottla.services.ssl.{name}.location": f"{name}.pem" for name in ("keystore", "truststore")}
    connect = with_converter_registry({}, PROFILE | stores | {AUTHENTICATION: "basic"}, "https://127.0.0.1:8081")
    connector = {"connector.class": "FileStreamSink", "value.converter": "AvroConverter"}
    connector |= {f"value.converter.{key}": value for key, value in own.items()}
    completed = worker_settings(connect).with_converters(connector)
    assert completed.keys() - connector.keys() == {f"value.converter.schema.registry.{key}" for key in added}
    assert completed.items() >= connector.items()


def test_a_connector_in_the_foreground_logs_in_to_the_profiles_registry() -> None:
    url = {"schema.registry.url": "https://registry.example"}
    connector = {"name": "copy", "connector.class": "FileStreamSink", "value.converter": "AvroConverter"}
    connector |= {f"value.converter.{key}": value for key, value in url.items()}
    worker = worker_settings(standalone(connector, PROFILE | url).worker)
    assert worker.with_converters(connector)["value.converter.schema.registry.basic.auth.user.info"] == "alice:secret"


def test_a_user_of_the_console_gets_none_of_its_credentials() -> None:
    own = {
        "sasl.jaas.config": jaas("PLAIN", username="console", password="own-secret"),
        "schema.registry.url": "https://console:own-secret@registry.example",
        "schema.registry.bearer.auth.token": "own-secret",
        "ottla.console.connect.url": "https://console:own-secret@connect.example",
    }
    settings = as_user(console_settings(own), {"sasl.username": "alice", "sasl.password": "a"}, "Basic of-alice")
    assert "own-secret" not in repr(settings.clients)
    assert settings.connect is not None
    assert (settings.connect.authorization, settings.clients["basic.auth.user.info"]) == ("Basic of-alice", "alice:a")
