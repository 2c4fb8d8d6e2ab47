"""Reading through the REST proxy on a secured cluster: each user has its own instances, permissions and quotas."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from http.client import IncompleteRead
from typing import NamedTuple

import pytest

from harness.clusters import make_node
from harness.credentials import UNSECURED_TOKENS, jaas, plain_login, unsigned_token
from harness.processes import wait_until
from harness.rest_readers import Instance, Reader, partitions, take, write
from harness.secured import SecuredNode, acl_filter
from harness.secured_services import on_topics
from harness.services import serving
from ottla.client.sync import Admin
from ottla.security.acls.model import AclBinding, Operation, ResourceType
from ottla.wire.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest

USERS = ("alice", "bob", "leaver", "watcher", "slow")


class Platform(NamedTuple):
    url: str
    secured: SecuredNode

    @property
    def bootstrap(self) -> str:
        """Of the listener without logins, whose user is a super user."""
        return self.secured.node.bootstrap

    def user(self, name: str) -> Reader:
        return Reader.with_password(self.url, name)

    def new_topic(self, name: str, *values: bytes) -> str:
        with Admin(self.bootstrap) as admin:
            admin.create_topic(name, partitions=1, config={"ottla.key.index": "true"})
        write(self.bootstrap, name, *values, key=b"k")
        return name

    def revoke_topics(self, name: str) -> None:
        fields = acl_filter(resource_type_filter=ResourceType.TOPIC, principal_filter=f"User:{name}")
        self.secured.administer(DeleteAclsRequest(filters=[DeleteAclsFilter(**fields)]), 3)
        wait_until(lambda: not set(reads(name)) & self.secured.acls(), seconds=30, what="the deletion")


def reads(name: str) -> list[AclBinding]:
    return on_topics(name, f"{name}.", Operation.READ)


@pytest.fixture(scope="module")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    directory = tmp_path_factory.mktemp("rest")
    secured = SecuredNode(make_node("ottla", directory / "data"), (*USERS, "proxy"))
    secured.node.config |= {
        **UNSECURED_TOKENS,
        "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        "listener.name.users.oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", unsecuredLoginStringClaim_sub="node"),
    }
    secured.node.start()
    settings = {**plain_login("proxy"), "ottla.services.authentication": "basic,bearer", "consumer.instances.max": "20"}
    options = [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
    try:
        groups = [AclBinding(ResourceType.GROUP, "shared", f"User:{name}", Operation.READ) for name in USERS]
        secured.grant(*groups, *(acl for name in USERS for acl in reads(name)))
        with serving("rest", f"127.0.0.1:{secured.ports['USERS']}", directory, *options) as service:
            yield Platform(service.url, secured)
    finally:
        secured.node.stop()


def test_a_user_reads_only_its_own_topics_and_instances(platform: Platform) -> None:
    alice, bob = platform.user("alice"), platform.user("bob")
    secret, own = platform.new_topic("alice.secret", b"s"), platform.new_topic("bob.own", b"o")
    hers = alice.instance("shared", {"name": "one"}).assign(secret, 0)
    for method, path in (("GET", "/records"), ("GET", "/assignments"), ("POST", "/offsets"), ("DELETE", "")):
        assert bob.ask(method, hers.path + path).code == 40403
    assert Reader(platform.url).ask("GET", f"{hers.path}/records").status == 401

    his = bob.instance("shared", {"name": "one"})
    assert his.ask("POST", "/subscription", {"topics": [secret]}).status == 403
    assert his.ask("POST", "/assignments", partitions(secret, 0)).status == 403
    assert his.ask("GET", f"/topics/{secret}").status == 403
    assert bob.ask("POST", "/consumers/other").status == 403
    for path in ("events", "history?key=k"):
        assert bob.ask("GET", f"/topics/{secret}/{path}").status == 403
    platform.secured.grant(*on_topics("bob", "alice.", Operation.DESCRIBE))
    assert his.ask("POST", "/subscription", {"topic_pattern": ".*"}).status == 204
    assert [record["topic"] for record in his.records(1)] == [own]
    assert [record["topic"] for record in hers.records(1)] == [secret]
    assert alice.ask("GET", f"/topics/{secret}/history?key=k").ok["expected_offset"] == 0
    assert [instance.ask("DELETE").status for instance in (his, hers)] == [204, 204]


def test_a_user_cannot_take_all_instances(platform: Platform) -> None:
    bob = platform.user("bob")
    replies = [bob.ask("POST", "/consumers/shared") for _ in range(11)]
    assert replies[-1].status == 429
    assert platform.user("alice").instance("shared").ask("DELETE").status == 204
    for reply in replies:
        if reply.status == 200:
            bob.ask("DELETE", reply.body["base_uri"].removeprefix(platform.url))


def test_an_instance_serves_its_user_with_a_renewed_token(platform: Platform) -> None:
    topic = platform.new_topic("alice.tokens", b"a", b"b")
    first, renewed = (Reader(platform.url, f"Bearer {unsigned_token(jti=number)}") for number in "12")
    instance = first.instance("shared", {"auto.commit.enable": False}).assign(topic, 0)
    assert instance.records(1, "max_bytes=1")[0]["offset"] == 0
    assert Instance(renewed, instance.path).records(1)[0]["offset"] == 1
    assert instance.ask("DELETE").status == 204


def test_records_that_were_fetched_ahead_are_withheld_after_a_revocation(platform: Platform) -> None:
    topic = platform.new_topic("leaver.t", b"a", b"b")
    instance = platform.user("leaver").instance("shared").assign(topic, 0)
    assert instance.records(1, "max_bytes=1")[0]["offset"] == 0
    platform.revoke_topics("leaver")
    assert [instance.ask("GET", "/records?max_bytes=1").status for _ in range(2)] == [403, 403]
    platform.secured.grant(*reads("leaver"))
    assert instance.records(1)[0]["offset"] == 1
    assert instance.ask("DELETE").status == 204


def test_a_stream_ends_when_its_permission_is_revoked(platform: Platform) -> None:
    topic = platform.new_topic("watcher.t", b"a")
    watcher = platform.user("watcher")
    with watcher.events(topic) as events:
        last_id = take(events, 1)[0].id
        platform.revoke_topics("watcher")
        write(platform.bootstrap, topic, b"secret", key=b"k")
        with suppress(IncompleteRead):
            assert "message" not in [event.name for event in events]
    assert watcher.ask("GET", f"/topics/{topic}/events", None, {"Last-Event-ID": last_id}).status == 403


@pytest.mark.soak
def test_a_stream_ends_when_its_token_has_expired(platform: Platform) -> None:
    topic = platform.new_topic("alice.expiry", b"a")
    alice = Reader(platform.url, f"Bearer {unsigned_token(exp=int(time.time()) + 10)}")
    with alice.events(topic) as events, suppress(IncompleteRead):
        for count, _ in enumerate(events):
            assert count < 10
    assert alice.ask("GET", f"/topics/{topic}/events").status == 401


def test_the_quota_of_a_user_slows_only_its_own_reading(platform: Platform) -> None:
    """Each record costs the slow user several minutes."""
    with Admin(platform.bootstrap) as admin:
        assert not any(admin.alter_quotas({(("user", "slow"),): {"consumer_byte_rate": 100}}).values())
    topic = platform.new_topic("slow.t", b"x" * 50_000)
    platform.secured.grant(*on_topics("alice", topic, Operation.READ))
    slow = platform.user("slow").instance("shared").assign(topic, 0)
    # A broker throttles after the response that exceeds the quota.
    assert len(slow.records(1)) == 1
    write(platform.bootstrap, topic, b"x" * 50_000, key=b"k")
    with platform.user("alice").events(topic) as events:
        assert len(take(events, 2)) == 2
    assert slow.ask("GET", "/records?timeout=1000").ok == []
    assert slow.ask("DELETE").status == 204
