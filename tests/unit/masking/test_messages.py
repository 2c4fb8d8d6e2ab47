"""Secrets in messages are masked, and other text stays as it is. Covers: masking, runtime/logging."""

import logging

import pytest

from ottla.masking.messages import Secrets, without_credentials, without_secrets
from ottla.masking.names import HIDDEN
from ottla.runtime.logging import get_logger, log_to_stderr, masked_in_log

CONFIG = {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "database.user": "shop-app"}
MESSAGE = (
    'io.debezium.connector.postgresql.PostgresConnector: password authentication failed for user "postgres" or '
    "shop-app at jdbc:postgresql://db:5432/test; database.password: a value is needed, not 1 table. "
    "Basic authentication for admin is an error in the latest secret"
)
COMMON = ("a", "1", " ", ":", "db", "5432", "test", "admin", "table", "error", "postgres", "password", "shop-app")


@pytest.mark.parametrize("password", [*COMMON, "secret", "authentic", "Connector"])
def test_a_short_or_common_password_garbles_nothing(password: str) -> None:
    assert without_secrets(MESSAGE, CONFIG | {"database.password": password}) == MESSAGE


@pytest.mark.parametrize("password", [password for password in COMMON if password.strip(" :")])
@pytest.mark.parametrize(
    "shown",
    ["me: x://me:*@db", "host=db password=* user=me", "{'password': '*'}", "password%3D*", "the password is *."],
)
def test_it_is_masked_where_it_stands_as_a_credential(password: str, shown: str) -> None:
    masked = without_secrets(shown.replace("*", password), CONFIG | {"database.password": password})
    assert masked == shown.replace("*", HIDDEN)


@pytest.mark.parametrize(
    ("password", "message", "shown"),
    [
        ("swordfish", "swordfish, swordfishes, 'swordfish'", "*, swordfishes, '*'"),
        ("x1y2", "%3Dx1y2 in ax1y2b", "%3D* in ax1y2b"),
        ("org.apache.x", "-porg.apache.x.y", "-p*.y"),
        (
            "long-and-cut-in-the-middle",
            "sent long-and-cut-in-th... to long-and-cut-off",
            "sent *... to long-and-cut-off",
        ),
        ("hidden-1", "hidden-1hidden-1", "**"),
    ],
)
def test_other_passwords_are_masked_in_any_sentence(password: str, message: str, shown: str) -> None:
    assert without_secrets(message, {"password": password}) == shown.replace("*", HIDDEN)


def test_values_of_config_providers_and_of_declared_passwords_are_masked() -> None:
    secrets = Secrets({"user": "app-7f3k", "pin": "830-114"}, ["pin"], ["app-7f3k"])
    assert secrets.mask("app-7f3k with 830-114") == f"{HIDDEN} with {HIDDEN}"


@pytest.mark.parametrize(
    "shown",
    [
        "GET https://me:*@host/a failed",
        "'jdbc:mysql://db/shop?user=me&password=*&ssl=true' failed",
        "Authorization: Bearer * was refused",
        "PLAINTEXT://127.0.0.1:9092, http://host:8081/a@b, voters 1@host:9093, Basic authentication",
    ],
)
def test_credentials_of_a_known_form_need_no_configuration(shown: str) -> None:
    assert without_credentials(shown.replace("*", "s3cretS3cret")) == shown.replace("*", HIDDEN)


def test_the_log_masks_events_tracebacks_and_the_warnings_of_libraries(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    own, password = logging.getLogger("ottla"), "s3cret\\'s"
    assert logging.lastResort is not None
    for changed, name in ((own, "level"), (own, "propagate"), (logging.lastResort, "formatter")):
        monkeypatch.setattr(changed, name, getattr(changed, name))
    monkeypatch.setattr(own, "handlers", [])
    log_to_stderr("warning")
    with masked_in_log(Secrets({"password": password}).mask):
        get_logger("ottla.test").error("failed", reason=password, exc_info=KeyError(password))
        logging.Logger("driver").warning("sent %r", password)  # noqa: LOG001 - without pytest's handlers
    get_logger("ottla.test").warning("failed", url="http://me:s3cret@host")
    own.setLevel(logging.NOTSET)
    logged = capsys.readouterr().err
    assert ("s3cret" in logged, logged.count(HIDDEN)) == (False, 4)


@pytest.mark.parametrize(
    ("name", "value", "is_shown"),
    [
        ("database.hostname", "127.0.0.1", True),
        ("database.hostname", "10.0.0.17", False),
        ("database.password", "127.0.0.1", False),
    ],
)
def test_the_loopback_address_from_a_provider_is_secret_only_in_a_secret_setting(
    name: str, value: str, is_shown: bool
) -> None:
    masked = Secrets({name: value}, others=[value]).mask(f"{value}:9092 closed the connection")
    assert masked == f"{value if is_shown else HIDDEN}:9092 closed the connection"
