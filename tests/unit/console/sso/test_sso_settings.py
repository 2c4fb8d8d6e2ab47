"""Settings that cannot work stop the start."""

import pytest

from ottla.config.local_security import token_settings
from ottla.console.settings import console_settings
from ottla.console.sso import settings as sso
from ottla.settings.errors import SettingError

VALID = {
    "ottla.services.authentication": "bearer",
    sso.ISSUER: "https://login.example.org",
    sso.CLIENT_ID: "ottla",
    sso.CLIENT_SECRET: "planted-secret",
}


@pytest.fixture(autouse=True)
def with_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sso, "find_spec", lambda _: True)


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("ottla.services.authentication", "basic", "OAUTHBEARER"),
        (sso.ISSUER, "", "needs this setting"),
        (sso.CLIENT_ID, " ", "needs this setting"),
        (sso.ISSUER, "login.example.org", "expected https://"),
        (sso.REDIRECT_URI, "https://user:planted-secret@kafka.example.org", "without a user"),
        (sso.PARAMETERS, "kafka", "NAME=VALUE"),
        (sso.PARAMETERS, "audience=kafka&state=1", "sets state itself"),
        (sso.SESSION_MAX, "0", "positive"),
        ("ottla.console.oidc.issuer", "x", "unknown setting"),
    ],
)
def test_an_invalid_setting_is_named(key: str, value: str, reason: str) -> None:
    with pytest.raises(SettingError, match=reason) as refusal:
        console_settings(VALID | {key: value})
    assert key in str(refusal.value)
    assert "planted-secret" not in str(refusal.value)


def test_a_missing_extra_is_named_with_its_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sso, "find_spec", lambda name: name != "authlib")
    with pytest.raises(SettingError, match=r"pip install 'ottla\[sso\]'"):
        console_settings(VALID)


def test_the_secret_is_not_shown_and_plain_http_is_warned_of() -> None:
    assert "planted-secret" not in repr(console_settings(VALID))
    assert console_settings(VALID | {sso.REDIRECT_URI: "http://localhost:8080/"}).warnings == ()
    (warning,) = console_settings(VALID | {sso.ISSUER: "http://login.example.org"}).warnings
    assert sso.ISSUER in warning


def test_secure_keeps_the_operators_settings_and_always_reserves_its_super_users() -> None:
    given = {"sasl.oauthbearer.expected.issuer": "own", "ottla.sasl.oauthbearer.reserved.users": "root"}
    merged = given | token_settings(given, issuer="discovered", jwks_url="keys")
    assert [merged[key] for key in given] == ["own", "admin,node,root"]
