"""The settings of TLS and SASL: their precedence, and the mistakes that stop the start."""

from pathlib import Path

import pytest

from harness.credentials import jaas
from ottla.cli.launch.start_settings import read_settings
from ottla.config.authentication import read_authentication
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError

OWN = "listener.name.sasl_ssl"
USERS = jaas("PLAIN", username="node", password="hunter2", user_node="hunter2")
ALONE = {
    "listeners": "SASL_SSL://:9092",
    "ssl.keystore.location": "broker.pem",
    "sasl.enabled.mechanisms": "PLAIN",
    f"{OWN}.plain.sasl.jaas.config": USERS,
}
CLUSTER = {
    "controller.quorum.voters": "1@a:9093,2@b:9093",
    "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:SSL",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
}
BEARER = {
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.jwks.endpoint.url": "file:keys.json",
    "sasl.oauthbearer.expected.issuer": "idp",
    "sasl.oauthbearer.expected.audience": "kafka",
}


def parse(changes: dict[str, str | None]) -> BrokerConfig:
    return BrokerConfig.parse({key: text for key, text in (ALONE | changes).items() if text is not None})


def test_the_most_specific_setting_applies() -> None:
    changes = {
        "sasl.enabled.mechanisms": "GSSAPI",
        f"{OWN}.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        f"{OWN}.ssl.keystore.location": "own.pem",
        "connections.max.reauth.ms": "1",
        f"{OWN}.connections.max.reauth.ms": "2",
        f"{OWN}.plain.connections.max.reauth.ms": "3",
    }
    listener = read_authentication(parse(changes)).listeners["SASL_SSL"]
    assert listener.tls.keystore.path == "own.pem"
    assert {name: config.session_ms_max for name, config in listener.mechanisms.items()} == {
        "PLAIN": 3,
        "SCRAM-SHA-256": 2,
    }


def test_a_pasted_jaas_file_serves_without_a_prefix() -> None:
    pasted = f"KafkaClient {{ {jaas('PLAIN', username='client')} }}; KafkaServer {{ {jaas('SCRAM-SHA-256')} {USERS} }};"
    config = read_authentication(parse(CLUSTER | {f"{OWN}.plain.sasl.jaas.config": None, "sasl.jaas.config": pasted}))
    assert (config.logins["SASL_SSL"].name, config.logins["SASL_SSL"].secret) == ("node", "hunter2")
    assert "hunter2" not in repr(config)


def test_a_sasl_listener_asks_for_certificates_only_with_its_prefix() -> None:
    inherited = read_authentication(parse({"ssl.client.auth": "required"}))
    assert inherited.listeners["SASL_SSL"].tls.client_auth == "none"
    assert inherited.warnings == (f"ssl.client.auth does not apply to a SASL_SSL listener; set {OWN}.ssl.client.auth",)
    own = read_authentication(parse({f"{OWN}.ssl.client.auth": "required"}))
    assert own.listeners["SASL_SSL"].tls.client_auth == "required"


def test_the_protocol_between_brokers_names_their_listener() -> None:
    config = parse({"listeners": "PLAINTEXT://:9091,SASL_SSL://:9092", "security.inter.broker.protocol": "SASL_SSL"})
    assert config.inter_broker_listener_name == "SASL_SSL"


def test_a_voter_without_a_listener_serves_the_protocol_of_the_map() -> None:
    assert [listener.protocol for listener in parse(dict(CLUSTER)).controller_listeners] == ["SSL"]


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"sasl.enabled.mechanisms": None}, "listener SASL_SSL needs one or more of PLAIN, SCRAM-SHA-256"),
        ({"sasl.enabled.mechanisms": "PLAIN,GSSAPI"}, "GSSAPI is not supported"),
        ({f"{OWN}.plain.sasl.jaas.config": None}, f"no users for PLAIN: set {OWN}.plain.sasl.jaas.config=org.apache"),
        ({f"{OWN}.plain.sasl.jaas.config": USERS[:-1]}, f"^{OWN}.plain.sasl.jaas.config: .* semi-colon"),
        ({f"{OWN}.plain.sasl.jaas.config": USERS * 2}, "contains 2 login modules"),
        ({f"{OWN}.plain.sasl.jaas.config": "com.sun.JndiLoginModule required;"}, "needs the login module PlainLogin"),
        ({f"{OWN}.plain.sasl.server.callback.handler.class": "com.acme.Ldap"}, "com.acme.Ldap cannot be loaded"),
        ({"listener.name.SASL_SSL.ssl.client.auth": "required"}, "'SASL_SSL' is not a listener's name in lower case"),
        ({f"{OWN}.ssl.principal.mapping.rules": "RULE:x"}, f"^{OWN}.ssl.principal.mapping.rules: "),
        ({"listeners": "PLAINTEXT://:9092", "ssl.client.auth": "required"}, "needs a listener with SSL or SASL_SSL"),
        ({"connection.failed.authentication.delay.ms": "600000"}, "must be less than connections.max.idle.ms"),
        ({"security.inter.broker.protocol": "SSL"}, "must be a listener name defined in listeners"),
        ({"security.inter.broker.protocol": "SASL_SSL", "inter.broker.listener.name": "SASL_SSL"}, "Only one of"),
        (CLUSTER | {"listener.security.protocol.map": None}, "No security protocol defined for listener CONTROLLER"),
        (CLUSTER | {"sasl.mechanism.inter.broker.protocol": None}, r"listener SASL_SSL \(PLAIN\), not GSSAPI"),
        (CLUSTER | {f"{OWN}.plain.sasl.jaas.config": jaas("PLAIN", user_a="hunter2")}, "options username and password"),
        (BEARER | {"sasl.oauthbearer.jwks.endpoint.url": None}, "Unsigned tokens let any client act as any user"),
        (BEARER | {"sasl.oauthbearer.expected.issuer": None}, "expected.issuer: must be set"),
        (BEARER | {"sasl.oauthbearer.expected.audience": ""}, "expected.audience: must be set"),
        (BEARER | CLUSTER | {"sasl.mechanism.inter.broker.protocol": "OAUTHBEARER"}, "clientId and clientSecret"),
    ],
)
def test_mistakes_stop_the_start(changes: dict[str, str | None], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as failure:
        parse(changes)
    assert "hunter2" not in str(failure.value)


@pytest.mark.parametrize(("claim", "issuer", "audiences"), [("audience", "idp", ()), ("issuer", None, ("kafka",))])
def test_the_operator_can_waive_one_claim(claim: str, issuer: str | None, audiences: tuple[str, ...]) -> None:
    waiver = {f"{OWN}.sasl.oauthbearer.allow.unverified.{claim}": "true"}
    waived = read_authentication(parse(BEARER | waiver | {f"sasl.oauthbearer.expected.{claim}": None}))
    rules = waived.listeners["SASL_SSL"].bearer.claims
    assert (rules.issuer, rules.audiences) == (issuer, audiences)
    assert f"accepts signed tokens with any {claim}" in waived.warnings[0]
    expected = read_authentication(parse(BEARER | waiver))
    assert expected.listeners == read_authentication(parse(BEARER)).listeners
    assert "has no effect" in expected.warnings[0]


@pytest.mark.parametrize("prefix", ["", "listener.name.ssl."])
def test_a_misspelt_restriction_in_a_file_is_not_ignored(tmp_path: Path, prefix: str) -> None:
    file = tmp_path / "server.properties"
    file.write_text(f"sasl.mechanism=PLAIN\n{prefix}ssl.client.auht=required\n")
    with pytest.raises(ConfigError, match=rf"Did you mean {prefix}ssl\.client\.auth\?"):
        read_settings(None, None, None, file, ())
