"""Arguments of clients are checked before anything connects; the error names the argument and the way out."""

from __future__ import annotations

from datetime import timedelta
from math import inf, nan
from typing import Any

import pytest

from ottla.client import ConfigError, OAuthBearer, Plain, Tls
from ottla.client._config.validation import check_admin_options, check_consumer_options, check_producer_options


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"auto_offset_reset": "smallest"}, "valid values are earliest, latest and none; did you mean 'earliest'"),
        ({"auto_offset_reset": "begin"}, "auto_offset_reset='begin': .*did you mean 'earliest'"),
        ({"auto_offset_reset": timedelta(-1)}, "must not be negative"),
        ({"isolation_level": "committed"}, "did you mean 'read_committed'"),
        ({"isolation_level": "READ_COMMITTED"}, "did you mean 'read_committed'"),
        ({"group_protocol": "new"}, "valid values are classic and consumer$"),
        ({"max_poll_records": 0}, "max_poll_records=0: it must be at least 1"),
        ({"fetch_max_wait_ms": 0.5}, "expected an integer, not float"),
        ({"fetch_max_bytes": 2**31}, "at most 2147483647"),
        ({"session_timeout_ms": "45000"}, "expected a number, not str"),
        ({"enable_auto_commit": "false"}, "valid values are True and False"),
        ({"topics": "orders"}, r"expected a list of names: \['orders'\]"),
        ({"assignors": "range"}, r"\['range'\]"),
        ({"group": ""}, "must not be empty"),
        ({"group_instance_id": "a", "group": None}, "needs a group"),
        ({"value_deserializer": "utf-8"}, "expected a function"),
    ],
)
def test_a_consumers_mistakes(arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        check_consumer_options(arguments)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"linger_ms": -1}, "linger_ms=-1: it must be at least 0"),
        ({"linger_ms": nan}, "at least 0"),
        ({"linger_ms": True}, "expected a number"),
        ({"compression": "lzma"}, "compression='lzma': valid values are none, gzip, snappy, lz4 and zstd"),
        ({"partitioner": "MURMUR2"}, "did you mean 'murmur2'"),
        ({"partitioner": 3}, "expected a function or a name"),
        ({"acks": 2}, "valid values are 'all', 1 and 0"),
        ({"request_timeout_ms": 0}, "more than 0"),
        ({"retries": -1}, "at least 0"),
        ({"retries": 0, "idempotent": True}, "must be able to retry"),
        ({"compression": "gzip", "compression_level": 22}, "gzip has levels from -1 to 9"),
        ({"transactional_id": ""}, "must not be empty"),
    ],
)
def test_a_producers_mistakes(arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        check_producer_options(arguments)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"bootstrap_servers": "a:b"}, "not of the form HOST:PORT"),
        ({"bootstrap_servers": ""}, "no bootstrap address"),
        ({"bootstrap_servers": 9092}, "HOST:PORT"),
        ({"tls": "ca.pem"}, r"Tls\(ca_file=...\)"),
        ({"tls": Tls(ca_file="/none")}, "ca_file='/none': No such file"),
        ({"sasl": ("user", "secret")}, "^sasl: valid values are Plain"),
    ],
)
def test_mistakes_in_the_arguments_of_all_clients(arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as failure:
        check_admin_options(arguments)
    assert "secret" not in str(failure.value)


def test_correct_arguments_pass() -> None:
    check_producer_options(
        {
            "self": None,
            "bootstrap_servers": "localhost",
            "delivery_timeout_ms": inf,
            "retries": 0,
            "acks": -1,
            "compression": "ZSTD",
        }
    )
    check_consumer_options({"auto_offset_reset": timedelta(hours=1), "group": None, "topics": ("a",), "offsets": None})
    check_admin_options({"tls": True, "sasl": Plain("u", "p"), "connections_max_idle_ms": inf})
    check_admin_options({"sasl": OAuthBearer(lambda: "token"), "startup_timeout_ms": 0})
