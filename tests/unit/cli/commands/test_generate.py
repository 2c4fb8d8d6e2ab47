"""The arguments of `ottla generate`. `tests/platform/test_metrics.py` gives its output to Prometheus."""

from pathlib import Path

import pytest

from ottla.cli import profiles
from ottla.cli.main import run
from ottla.config.local_security import client_settings

CERTIFICATE = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory with the files and the profile of `ottla start --secure`, which is not current."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ca.pem").write_text(CERTIFICATE)
    (tmp_path / "admin.password").write_text("hunter2\n")
    settings = {"bootstrap.servers": "127.0.0.1:9092", **client_settings("admin", "hunter2", "ca.pem")}
    profiles.write(profiles.user_file(), profiles.Profiles(profiles={"secure": settings}))
    return tmp_path


def test_targets_may_be_written_as_ready_lines_print_them(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["generate", "prometheus-config", "http://a:1/metrics,http://[::1]:2", "b:3", "a:1"]) == 0
    assert capsys.readouterr().out.split("targets:")[1].split() == ["-", '"a:1"', "-", '"[::1]:2"', "-", '"b:3"']


def test_only_the_services_of_the_cluster_get_its_login(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    targets = ("localhost:8080", "http://127.0.0.1:9404", "https://other:8080")
    assert run(["generate", "prometheus-config", "--profile", "secure", *targets]) == 0
    expected = f"""
        - job_name: ottla
          scheme: https
          tls_config:
            ca_file: {home}/ca.pem
          basic_auth:
            username: admin
            password_file: {home}/admin.password
          static_configs: - targets: - "localhost:8080"
        - job_name: ottla-2
          static_configs: - targets: - "127.0.0.1:9404" labels: job: ottla
        - job_name: ottla-3
          scheme: https
          static_configs: - targets: - "other:8080" labels: job: ottla
    """
    assert (
        capsys.readouterr().out.split("scrape_configs:")[1].replace('"', "").split()
        == expected.replace('"', "").split()
    )


def test_a_profile_for_its_own_addresses_names_the_console(capsys: pytest.CaptureFixture[str]) -> None:
    own = {"ottla.own.addresses.only": "true", "ottla.metrics.url": "https://127.0.0.1:1234"}
    settings = profiles.load().named("secure") | own
    profiles.write(profiles.user_file(), profiles.Profiles(current="secure", profiles={"secure": settings}))
    assert run(["generate", "prometheus-config"]) == 0
    output = capsys.readouterr().out
    assert ("127.0.0.1:1234" in output, "admin.password" in output) == (True, True)
    assert run(["generate", "prometheus-config", "https://127.0.0.1:4321"]) == 0
    assert "admin" not in capsys.readouterr().out


def test_options_replace_the_profile(capsys: pytest.CaptureFixture[str]) -> None:
    options = ("--user", "scraper", "--password-file", "/etc/password", "--ca-file", "/etc/ca.pem")
    assert run(["generate", "prometheus-config", "--profile", "secure", *options]) == 0
    expected = "https tls_config: ca_file: /etc/ca.pem basic_auth: username: scraper password_file: /etc/password"
    assert expected in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["prometheus-config", "localhost"], "'localhost' is not of the form HOST:PORT"),
        (["prometheus-config", "--interval", "15"], "'15' is not a duration"),
        (["prometheus-config", "https://admin:hunter2@a:1"], "a target cannot have credentials"),
        (["prometheus-config", "--user", "ann"], "--user needs --password-file"),
        (["prometheus-config", "--password-file", "password"], "--password-file needs --user"),
        (["prometheus-config", "http://a:1", "--ca-file", "ca.pem"], "--ca-file has no effect"),
        (["prometheus-config", "--profile", "secure", "-X", "sasl.password=other"], "127.0.0.1:8080 needs a login"),
        (["alerts", "--for", ""], "'' is not a duration"),
    ],
)
def test_invalid_arguments_are_named(arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["generate", *arguments]) == 2
    error = capsys.readouterr().err
    assert (message in error, "hunter2" in error) == (True, False)


@pytest.mark.parametrize(("interval", "warns"), [("4s999ms", True), ("5s", False), ("1m", False)])
def test_a_short_interval_gets_a_warning(interval: str, warns: bool, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["generate", "prometheus-config", "--interval", interval]) == 0
    assert ("time out" in capsys.readouterr().err) == warns
