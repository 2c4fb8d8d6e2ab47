"""Keys that cannot be decoded concern only the statements that use them."""

import pytest

from harness import clusters
from ottla.analytics import AnalyticsError, BadRecordError, connect
from ottla.client.sync import Producer
from ottla.formats.registry_client import RegistryClient, RegistryClientError


@pytest.mark.parametrize("registry", [None, "http://127.0.0.1:{port}"], ids=["no registry", "unreachable registry"])
def test_keys_with_unknown_schemas_fail_only_where_they_are_used(ottla_bootstrap, make_ottla_topic, registry):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(topic, b'{"n": 1}', key=b"\0\0\0\0\7\2")
    client = registry and RegistryClient(registry.format(port=clusters.free_port()), {"max.retries": "0"})
    for bad_records in ("error", "skip"):
        with connect(ottla_bootstrap, registry=client, bad_records=bad_records) as connection:
            assert connection.sql(f"SELECT count(*), sum(n) FROM {topic}").fetchall() == [(1, 1)]
            for text in (f"FROM {topic}", f"SELECT n FROM latest.{topic}", f"SELECT abs(_key) FROM {topic}"):
                with pytest.raises((AnalyticsError, RegistryClientError), match="registry"):
                    connection.sql(text).fetchall()


def test_a_bad_key_fails_only_where_it_is_used_and_is_always_skipped(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send_many(topic, [(key, b'{"n": 1}') for key in [*[b"a"] * 20, b"\xff"]])
    with connect(ottla_bootstrap) as connection, connect(ottla_bootstrap, bad_records="skip") as skipping:
        assert connection.sql(f"SELECT sum(n) FROM {topic}").fetchall() == [(21,)]
        assert skipping.sql(f"SELECT sum(n) FROM {topic}").fetchall() == [(20,)]
        with pytest.raises(BadRecordError, match="offset 20: key"):
            connection.sql(f"FROM {topic}").fetchall()
