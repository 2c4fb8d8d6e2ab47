"""A query has the permissions of its user. It needs only Read on its topics: no group, and nothing on the cluster."""

from __future__ import annotations

from collections.abc import Iterator

import duckdb
import pytest

from harness.secured import SecuredCluster
from ottla.analytics import Connection, connect
from ottla.client import AuthenticationError, AuthorizationError, Plain
from ottla.client.sync import Admin, Producer
from ottla.security.acls.model import AclBinding, Operation, ResourceType


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A cluster on which Ann may read `orders` and write `refunds`, and Bob may read `salaries`."""
    cluster = SecuredCluster("ottla", tmp_path_factory.mktemp("secured"), ["ann", "bob"], 1)
    with cluster.running():
        with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
            for topic in ("orders", "refunds", "salaries"):
                admin.create_topic(topic, partitions=2)
                for cents in range(10):
                    producer.send(topic, b'{"cents": %d}' % cents, key=b"key-%d" % (cents % 3))
        cluster.grant(
            AclBinding(ResourceType.TOPIC, "orders", "User:ann", Operation.READ),
            AclBinding(ResourceType.TOPIC, "refunds", "User:ann", Operation.WRITE),
            AclBinding(ResourceType.TOPIC, "salaries", "User:bob", Operation.READ),
        )
        yield cluster.for_users


def log_in(address: str, user: str, password: str | None = None) -> Connection:
    return connect(address, sasl=Plain(user, password or user))


def test_each_user_lists_and_reads_its_own_topics(address: str) -> None:
    with log_in(address, "ann") as ann, log_in(address, "bob") as bob:
        assert ann.topics() == ["orders", "refunds"]
        assert bob.topics() == ["salaries"]
        assert ann.sql("SELECT sum(cents) FROM orders WHERE _timestamp > '2020-01-01'").fetchall() == [(45,)]
        assert bob.sql("SELECT sum(cents) FROM latest.salaries").fetchall() == [(7 + 8 + 9,)]


@pytest.mark.parametrize(("topic", "error"), [("refunds", AuthorizationError), ("salaries", duckdb.CatalogException)])
def test_a_topic_without_read_permission_is_an_error_that_names_it(
    address: str, topic: str, error: type[Exception]
) -> None:
    with log_in(address, "ann") as ann:
        with pytest.raises(error, match=topic):
            ann.sql(f"SELECT count(*) FROM orders LEFT JOIN {topic} USING (_key)").fetchall()
        assert ann.sql("SELECT count(*) FROM orders").fetchall() == [(10,)]


def test_a_write_needs_no_read_permission(address: str) -> None:
    with log_in(address, "ann") as ann:
        assert ann.sql("SELECT 1 AS cents").to_topic("refunds", transaction=False) == 1


def test_a_wrong_password_is_an_authentication_error(address: str) -> None:
    with pytest.raises(AuthenticationError), log_in(address, "ann", "wrong") as ann:
        ann.sql("SELECT count(*) FROM orders").fetchall()
