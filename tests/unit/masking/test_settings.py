"""What is secret in a setting, and what is not. Covers: masking."""

import pytest

from ottla.masking.messages import without_secrets
from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_invalid_url, masked_settings, masked_value, without_user_info


def test_secrets_are_not_shown() -> None:
    config = {
        "connection.password": "s3cret",
        "connection.url": "jdbc:postgresql://db/shop?user=reader&password=s3cret&ssl=true",
        "value.converter.schema.registry.url": "http://me:pa%2Fss@registry:8081",
        "value.converter.basic.auth.user.info": "me:pass",
        "value.converter.basic.auth.credentials.source": "USER_INFO",
        "topic.prefix": "shop-",
    }
    assert masked_settings(config) == {
        "connection.password": HIDDEN,
        "connection.url": f"jdbc:postgresql://db/shop?user=reader&password={HIDDEN}&ssl=true",
        "value.converter.schema.registry.url": f"http://me:{HIDDEN}@registry:8081",
        "value.converter.basic.auth.user.info": HIDDEN,
        "value.converter.basic.auth.credentials.source": "USER_INFO",
        "topic.prefix": "shop-",
    }
    assert without_secrets("cannot log in with s3cret or pa/ss", config) == f"cannot log in with {HIDDEN} or {HIDDEN}"


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://localhost:8081", "http://localhost:8081"),
        (
            "jdbc:postgresql://db:5432/shop?password=a/b@c&ssl=true",
            "jdbc:postgresql://db:5432/shop?password=*&ssl=true",
        ),
        ("http://a:8081,http://me:p@ss/word@b:8081", "http://a:8081,http://me:*@b:8081"),
    ],
)
def test_the_port_of_an_address_is_no_secret(url: str, shown: str) -> None:
    config = {"value.converter.schema.registry.url": url}
    assert masked_settings(config) == {"value.converter.schema.registry.url": shown.replace("*", HIDDEN)}
    assert without_secrets("port 8081 or 5432 does not answer", config) == "port 8081 or 5432 does not answer"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("oauth2.token.url", "https://login/token?scope=a"),
        ("connection.disallow.private.ips", "true"),
        ("bypass", "true"),
        ("header.converter", "StringConverter"),
        ("transforms.drop.headers", "a,b"),
        ("transforms.cast.spec", "token:string,id:int32"),
        ("query", "SELECT * FROM a JOIN b ON a.token = b.token WHERE password='x'"),
        ("schema", '{"name": "password", "type": "string"}'),
        ("connection.url", "jdbc:postgresql://db:5432/shop?user=app@server&sslkey=/keys/app"),
        ("connection.url", "jdbc:sqlserver://db:1433;user=app@server"),
        ("connection.url", "jdbc:oracle:thin:@db:1521/shop"),
        ("warehouse", "abfss://container@account.dfs.core.windows.net/a"),
        ("database.password", ""),
    ],
)
def test_a_value_without_a_secret_is_shown(name: str, value: str) -> None:
    assert masked_value(name, value) == value


@pytest.mark.parametrize(
    "shown",
    [
        "postgresql://app@server:*@db/shop?application_name=a@b",
        "https://store/a?sv=2024&sig=*&sp=r",
        "jdbc:sqlserver://db;password=*;user=app",
        "jdbc:db2://db:50000/shop:password=*;user=app",
        "jdbc:teradata://db/PASSWORD=*",
        "https://*@git/shop",
        "https://login/#access_token=*&state=1",
        "Server=db;Pwd=*;User Id=app",
        "host=db password=* user=app",
        'PlainLoginModule required username="app" user_app="*";',
    ],
)
def test_the_rest_of_a_value_with_a_secret_is_shown(shown: str) -> None:
    assert masked_value("any", shown.replace("*", "s3 cret")) == shown.replace("*", HIDDEN)


def test_a_number_in_json_can_be_a_secret() -> None:
    assert masked_value("any", '{"password": 123456, "port": 1}') == f'{{"password": {HIDDEN}, "port": 1}}'


def test_an_error_may_name_a_reference_to_a_secret() -> None:
    message = "${file:/etc/db.properties:pw} cannot be read"
    assert without_secrets(message, {"db.password": "${file:/etc/db.properties:pw}"}) == message


def test_a_password_that_resembles_a_reference_is_masked() -> None:
    assert without_secrets("${a9:Xk2!pq} is wrong", {"db.password": "${a9:Xk2!pq}"}) == f"{HIDDEN} is wrong"


def test_a_setting_is_secret_by_its_type() -> None:
    assert masked_settings({"pin": "1234", "id": "1234"}, ["pin"]) == {"pin": HIDDEN, "id": "1234"}


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://me:s3cret", "http://me:..."),
        ("ftp://me:s3cret@host", "...@host"),
        ("ftp://host:21/a", "ftp://host:21/a"),
    ],
)
def test_an_invalid_url_is_quoted_without_what_may_be_a_password(url: str, shown: str) -> None:
    assert masked_invalid_url(url) == shown


def test_addresses_lose_their_users_too() -> None:
    assert without_user_info("http://a:1, https://me:p,w@d@b:2,http://c") == "http://a:1, https://b:2,http://c"
