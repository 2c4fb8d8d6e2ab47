"""The address in links. Covers: rest_proxy/base_url."""

import pytest

from ottla.rest_proxy.base_url import base_url


@pytest.mark.parametrize(
    ("host", "headers", "expected"),
    [
        ("inner:8082", {}, "http://inner:8082"),
        ("shop.test", {"x-forwarded-proto": "https", "x-forwarded-port": "443"}, "https://shop.test"),
        ("shop.test", {"x-forwarded-proto": "https", "x-forwarded-port": "8443"}, "https://shop.test:8443"),
        (
            "inner:8082",
            {"x-forwarded-host": "shop.test, edge", "x-forwarded-prefix": "/kafka/"},
            "http://shop.test/kafka",
        ),
        (
            "inner",
            {"forwarded": 'for=x; Proto=https;host="[::1]:444", host=b', "x-forwarded-host": "c"},
            "https://[::1]:444",
        ),
        ("inner", {"x-forwarded-host": "a/b?", "x-forwarded-proto": "ftp", "x-forwarded-prefix": "@c"}, "http://inner"),
    ],
)
def test_the_address_is_that_of_the_outermost_proxy(host: str, headers: dict[str, str], expected: str) -> None:
    assert base_url("http", host, headers) == expected
