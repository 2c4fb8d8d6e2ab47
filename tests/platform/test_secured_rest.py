"""The REST proxy of `ottla start --secure` acts as each caller: Kafka applies that user's ACLs and quotas."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from harness.secured_services import SCHEMA, User
from harness.started import started
from ottla.client.sync import Admin


class Site(NamedTuple):
    urls: dict[str, str]
    v3: str
    admin: Admin
    root: User
    ann: User
    bob: User
    ca_file: str


def acl(user: str, prefix: str, operation: str = "ALL") -> dict[str, str]:
    place = {"resource_type": "TOPIC", "resource_name": prefix, "pattern_type": "PREFIXED"}
    return {**place, "principal": f"User:{user}", "host": "*", "operation": operation, "permission": "ALLOW"}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    pytest.importorskip("cryptography", reason="the secure extra is not installed")
    home = tmp_path_factory.mktemp("rest")
    options = ("--secure", "--services", "registry,rest", "-cottla.rest.request.max.bytes=300000")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CONFIG_HOME", str(home / "config"))
        with started(home, *options, lines=3) as (_, urls):
            ca_file, password = str(home / "data/ca.pem"), (home / "data/admin.password").read_text().strip()
            tls = {"bootstrap.servers": urls["bootstrap"], "security.protocol": "SASL_SSL", "ssl.ca.location": ca_file}
            login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password}
            root = User.with_password(ca_file, "admin", password)
            with Admin.from_config(tls | login) as admin:
                admin.alter_users({(name, "SCRAM-SHA-512"): f"{name}-secret" for name in ("ann", "bob")})
                v3 = f"/v3/clusters/{admin.describe_cluster().cluster_id}"
                acls = {"data": [acl("ann", "ann."), acl("bob", "bob.")]}
                assert root.ask(urls["rest"], f"{v3}/acls:batch", acls).status == 201
                ann, bob = (User.with_password(ca_file, name, f"{name}-secret") for name in ("ann", "bob"))
                yield Site(urls, v3, admin, root, ann, bob, ca_file)


def test_each_user_reaches_only_its_own_topics(site: Site) -> None:
    url = site.urls["rest"]
    assert site.ann.ask(url, "/topics/ann.orders", {"a": 1}).json["offset"] == 0
    assert site.bob.ask(url, "/topics/bob.orders", {"a": 1}).json["offset"] == 0
    topic = f"{site.v3}/topics/ann.orders"
    for method, path, body in (
        ("POST", "/topics/ann.orders", {"a": 2}),
        ("POST", "/topics/ann.new", {"a": 2}),
        ("POST", f"{topic}/records", {"value": {"type": "JSON", "data": 2}}),
        ("GET", "/topics/ann.orders", None),
        ("GET", f"{topic}/configs", None),
        ("DELETE", topic, None),
        ("POST", f"{site.v3}/topics", {"topic_name": "ann.new"}),
        ("POST", f"{site.v3}/acls", acl("bob", "ann.")),
    ):
        reply = site.bob.ask(url, path, body, method=method)
        assert (reply.status, json.loads(reply.text)["error_code"]) == (403, 40301), (path, reply)
    assert all(name.startswith("bob.") for name in site.bob.ask(url, "/topics").json)
    assert site.ann.ask(url, "/topics/ann.orders/partitions/0/offsets").json["end_offset"] == 1
    for stranger in (User(site.ca_file), User.with_password(site.ca_file, "ann", "wrong")):
        reply = stranger.ask(url, "/topics/ann.orders", {"a": 2})
        assert (reply.status, reply.challenge is not None) == (401, True)


def test_a_refused_write_names_the_permission_to_write(site: Site) -> None:
    for path in ("/topics/ann.orders?key=k", f"{site.v3}/topics/ann.orders/records"):
        reply = site.bob.ask(site.urls["rest"], path, {"value": {"data": 1}})
        assert (reply.status, "needs Write on Topic:ann.orders" in reply.text) == (403, True), reply


def test_the_registry_sees_the_user_and_no_cache_is_shared(site: Site) -> None:
    url, records = site.urls["rest"], f"{site.v3}/topics/%s/records"
    value = {"type": "AVRO", "data": {"v": 1}}
    number = site.ann.ask(url, records % "ann.typed", {"value": value | SCHEMA}).json["value"]["schema_id"]
    for choice in ({"schema_id": number}, {"subject": "ann.typed-value"}):
        assert site.ann.ask(url, records % "ann.typed", {"value": value | choice}).status == 200
        assert site.bob.ask(url, records % "bob.typed", {"value": value | choice}).status == 403


def test_acls_are_searched_and_deleted_and_apply_to_the_next_request(site: Site) -> None:
    url, acls = site.urls["rest"], f"{site.v3}/acls"
    site.admin.create_topic("shared.notes")
    assert site.root.ask(url, acls, acl("bob", "shared.", "WRITE")).status == 201
    assert site.root.ask(site.urls["registry"], "/subjects/shared.notes-value/versions", SCHEMA).status == 200
    assert site.bob.ask(url, "/topics/shared.notes", {"v": 1}).status == 200
    (found,) = site.root.ask(url, f"{acls}?resource_name=shared.").json["data"]
    assert found.items() >= acl("bob", "shared.", "WRITE").items()
    assert site.root.ask(url, f"{acls}?resource_name=shared.", method="DELETE").status == 400
    assert site.root.ask(url, found["metadata"]["self"].removeprefix(url), method="DELETE").json == {"data": [found]}
    assert site.bob.ask(url, "/topics/shared.notes", {"v": 1}).status == 403


def test_a_quota_throttles_its_user(site: Site) -> None:
    url, body = site.urls["rest"], b'"%b"' % (b"x" * 290_000)
    site.admin.alter_quotas({(("user", "ann"),): {"producer_byte_rate": 20_000}})
    begun = time.monotonic()
    assert site.ann.ask(url, "/topics/ann.large", body).status == 200
    assert site.ann.ask(url, "/topics/ann.large", b"1").status == 200
    assert time.monotonic() - begun > 2
    site.admin.alter_quotas({(("user", "ann"),): {"producer_byte_rate": None}})
