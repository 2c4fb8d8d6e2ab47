"""JDBC URLs as people paste them."""

import pytest

from ottla.connect.connectors.databases.address import parse_url

POSTGRES = {"host": "db", "port": "5432", "dbname": "shop"}
MYSQL = {"host": "db", "port": "3306", "database": "shop"}


@pytest.mark.parametrize(
    ("url", "options"),
    [
        (
            "postgresql://db:5433/my%20shop?user=me&password=p%26w&ssl=true",
            POSTGRES | {"port": "5433", "dbname": "my shop", "user": "me", "password": "p&w", "sslmode": "verify-full"},
        ),
        ("postgresql://db/", {"host": "db", "port": "5432"}),  # The database is named after the user.
        ("postgresql://db/shop?sslmode=require&ssl=true", POSTGRES | {"sslmode": "require"}),
        ("postgresql://db/shop/?currentSchema=a,b&", POSTGRES | {"search_path": "a,b"}),
        (
            "postgresql://[::1]:1,db/shop?targetServerType=master",
            POSTGRES | {"host": "::1,db", "port": "1,5432", "target_session_attrs": "primary"},
        ),
        ("mysql://me:p%2F@db/shop?useSSL=false", MYSQL | {"user": "me", "password": "p/", "ssl_mode": "disabled"}),
        ("mysql://db/shop?verifyServerCertificate=false&useSSL=true&requireSSL=true", MYSQL | {"ssl_mode": "required"}),
        ("mysql://db/shop?sslMode=VERIFY_CA&useSSL=false", MYSQL | {"ssl_mode": "verify_ca"}),
        ("mysql://db/shop?zeroDateTimeBehavior=CONVERT_TO_NULL", MYSQL | {"zero_dates": "null"}),
        ("mysql://db:3307", {"host": "db", "port": "3307"}),
        ("mariadb://db/shop?useSSL=true", MYSQL | {"ssl_mode": "verify_identity"}),
        ("sqlite:/data/my shop.db?journal_mode=wal", {"path": "/data/my shop.db", "journal_mode": "WAL"}),
    ],
)
def test_parameters_are_obeyed(url: str, options: dict[str, str]) -> None:
    address = parse_url(f"jdbc:{url}")
    assert (address.options, address.warnings) == (options, ())


def test_parameters_without_effect_give_warnings() -> None:
    address = parse_url("jdbc:mysql://db/shop?allowPublicKeyRetrieval=true&serverTimezone=UTC", {"useUnicode": "true"})
    assert address.options == MYSQL
    assert [warning.split()[2] for warning in address.warnings] == [
        "allowPublicKeyRetrieval",
        "serverTimezone",
        "useUnicode",
    ]


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("oracle:thin:me/secret@db:1521/shop", "this database is not supported"),
        ("postgresql:shop", "this database is not supported"),
        ("postgresql://db:x/shop", "the port is not valid"),
        ("postgresql://db:65536/shop", "the port is not valid"),
        ("postgresql://db/shop?password=secret&loglevel=1", "the parameter loglevel is not supported"),
        ("postgresql://db/shop?sslmode=yes", "the parameter sslmode is not valid"),
        ("mysql://a,b/shop", "several hosts"),
        ("mysql://db/shop?trustCertificateKeyStorePassword=secret", "PEM file in serverSslCert"),
        ("sqlite::memory:", "in-memory"),
        ("sqlite:a.db?journal_mode=WAL;DROP", "the parameter journal_mode is not valid"),
    ],
)
def test_other_urls_are_rejected_without_their_password(url: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason) as error:
        parse_url(f"jdbc:{url}")
    assert "secret" not in str(error.value)
