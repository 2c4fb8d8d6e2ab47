"""A manifest in the broker of a test."""

from pathlib import Path

import pytest

from ottla.client.sync import Admin
from ottla.testing import KafkaBroker

LAYOUT = """
topics.orders = { partitions = 3, replicas = 3 }
acls = [{ user = "web", allow = "write", resources = "topic:orders" }]
"""


def test_the_manifests_are_applied_at_the_start_and_after_a_reset(tmp_path: Path) -> None:
    (tmp_path / "m.toml").write_text(LAYOUT)
    kafka = KafkaBroker(security_protocol="SASL_PLAINTEXT")
    kafka.manifests = (tmp_path / "m.toml",)
    with kafka:
        for _ in range(2):
            with Admin.from_config(kafka.client_config) as admin:
                assert [(topic.name, len(topic.partitions)) for topic in admin.list_topics()] == [("orders", 3)]
                assert [acl.principal for acl in admin.describe_acls()] == ["User:web"]
            kafka.topic()
            kafka.reset()


def test_a_manifest_that_cannot_be_applied_fails_the_start(tmp_path: Path) -> None:
    (tmp_path / "m.toml").write_text("topics.orders.config.colour = 'red'")
    kafka = KafkaBroker()
    kafka.manifests = (tmp_path / "m.toml",)
    with pytest.raises(RuntimeError, match=r"topic orders: .*colour"):
        kafka.start()
    assert not kafka.is_running
