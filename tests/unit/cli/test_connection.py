"""Which user and which stores a command gets from several sources of settings.

Covers: cli/connection, client/_config/overrides.
"""

from pathlib import Path
from typing import Any

import pytest

from harness.credentials import jaas
from ottla.cli import profiles
from ottla.cli.connection import OWN_ADDRESSES_ONLY, connect
from ottla.cli.launch import standalone_service
from ottla.cli.main import run
from ottla.cli.service_login import service_login
from ottla.client._config.security import security_options
from ottla.registry.instance_settings import instance_settings

PROFILE = {
    "bootstrap.servers": "127.0.0.1:1,127.0.0.1:2",
    "schema.registry.url": "https://127.0.0.1:3",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "admin",
    "sasl.password": "admin-secret",
    "ssl.ca.location": "own.pem",
    "ssl.certificate.location": "admin.pem",
    "ssl.key.location": "admin.key",
}
BOUND = PROFILE | {OWN_ADDRESSES_ONLY: "true"}
SHOP = jaas("PLAIN", username="shop", password="shop-secret")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("KAFKA_BOOTSTRAP_SERVERS", "OTTLA_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)


def use(profile: dict[str, str]) -> None:
    profiles.write(profiles.user_file(), profiles.Profiles(current="own", profiles={"own": profile}))


def file_with(settings: dict[str, str]) -> str:
    Path("given.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return "given.properties"


def test_a_file_with_javas_names_replaces_the_user_and_the_stores(capsys: pytest.CaptureFixture[str]) -> None:
    use(PROFILE)
    java = {"sasl.jaas.config": SHOP, "ssl.truststore.location": "other.pem", "ssl.keystore.location": "shop.pem"}
    options = security_options(connect(None, None, (), file_with(java)).config)
    assert (options["sasl"].username, options["sasl"].password) == ("shop", "shop-secret")
    assert (options["tls"].ca_file, options["tls"].cert_file, options["tls"].key_file) == (
        "other.pem",
        "shop.pem",
        None,
    )
    assert not capsys.readouterr().err


def test_a_password_is_never_sent_for_another_user(capsys: pytest.CaptureFixture[str]) -> None:
    use(PROFILE)
    assert run(["topic", "list", "-X", "sasl.username=shop"]) == 2
    assert "sasl.password are missing" in capsys.readouterr().err
    assert connect(None, None, ["sasl.username=admin"], None).config["sasl.password"] == "admin-secret"
    sasl = security_options(connect(None, None, ["sasl.password=new"], None).config)["sasl"]
    assert (sasl.username, sasl.password) == ("admin", "new")


@pytest.mark.parametrize(
    ("profile", "named", "bootstrap", "is_used"),
    [
        (BOUND, None, "localhost:2", True),
        (BOUND, None, "127.0.0.1:4", False),
        (BOUND, None, "127.0.0.1:1,127.0.0.1:4", False),
        (BOUND, "own", "127.0.0.1:4", True),
        (PROFILE, None, "127.0.0.1:4", True),
    ],
)
def test_a_bound_profile_is_only_for_its_brokers(
    profile: dict[str, str], named: str | None, bootstrap: str, is_used: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(profile)
    assert ("sasl.password" in connect(bootstrap, named, (), None).config) == is_used
    assert ("sasl.password" in connect(None, named, (), file_with({"bootstrap.servers": bootstrap})).config) == is_used
    monkeypatch.setenv("KAFKA_BOOTSTRAP_SERVERS", bootstrap)
    assert ("sasl.password" in connect(None, named, (), None).config) == is_used


def test_a_bound_profile_is_only_for_its_services() -> None:
    use(BOUND)
    config = connect(None, None, (), None).config
    assert service_login("https://localhost:3/", config).sasl is not None
    assert service_login("http://localhost:4", config).sasl is None
    assert service_login("http://localhost:4", connect(None, "own", (), None).config).sasl is not None


@pytest.mark.parametrize(
    ("settings", "user"),
    [
        ({"kafkastore.sasl.jaas.config": SHOP}, "shop"),
        ({"kafkastore.bootstrap.servers": "PLAINTEXT://other:9092"}, None),
    ],
)
def test_the_file_of_a_service_replaces_the_profiles_user(
    settings: dict[str, str], user: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(BOUND)
    started: list[Any] = []
    monkeypatch.setattr(standalone_service, "run_standalone", lambda _name, config, *_: started.append(config))
    assert run(["registry", "start", "--config", file_with(settings)]) == 0
    sasl = security_options(instance_settings(started[0]).clients).get("sasl")
    assert (sasl and sasl.username) == user


@pytest.mark.parametrize(
    ("options", "authentication"),
    [
        ([], "basic"),
        (["-b", "127.0.0.1:2"], "basic"),
        (["-c", "ottla.services.authentication=none"], "none"),
        (["--profile", "own"], None),
        (["-Xsasl.username=viewer", "-Xsasl.password=secret"], None),
        (["-b", "other:9092"], None),
    ],
)
def test_a_console_that_takes_the_current_profiles_login_requires_one(
    options: list[str], authentication: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    use({key: value for key, value in BOUND.items() if not key.startswith("ssl.")})
    started: list[Any] = []
    monkeypatch.setattr(standalone_service, "run_standalone", lambda _name, config, *_: started.append(config))
    assert run(["console", "start", *options]) == 0
    assert started[0].get("ottla.services.authentication") == authentication


@pytest.mark.parametrize("referred", ["sasl.username", "sasl.password", "security.protocol"])
def test_a_console_requires_a_login_also_if_the_profile_refers_to_a_provider(
    referred: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REFERRED", PROFILE[referred])
    provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
    references = {"config.providers": "env", "config.providers.env.class": provider, referred: "${env:REFERRED}"}
    use({key: value for key, value in PROFILE.items() if not key.startswith("ssl.")} | references)
    started: list[Any] = []
    monkeypatch.setattr(standalone_service, "run_standalone", lambda _name, config, *_: started.append(config))
    assert run(["console", "start"]) == 0
    assert started[0].get("ottla.services.authentication") == "basic"


def test_a_console_does_not_lend_the_current_profiles_certificate(capsys: pytest.CaptureFixture[str]) -> None:
    use({key: value for key, value in PROFILE.items() if not key.startswith("sasl.")} | {"security.protocol": "SSL"})
    assert run(["console", "start"]) == 2
    assert "the console would act with the current profile's login" in capsys.readouterr().err


def test_an_ignored_credential_is_reported_once(
    capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    use(PROFILE | {"sasl.jaas.config": SHOP})
    connect(None, None, ["security.protocol=SASL_PLAINTEXT"], None).cluster()
    assert capsys.readouterr().err.splitlines() == [
        "warning: sasl.jaas.config has no effect: sasl.username overrides it",
        "warning: ssl.ca.location has no effect: security.protocol is SASL_PLAINTEXT",
    ]
    assert not caplog.text
