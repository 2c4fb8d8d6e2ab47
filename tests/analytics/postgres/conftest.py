"""One gateway and one topic of every type for all modules."""

from functools import partial

import pytest

from harness import postgres


@pytest.fixture(scope="session")
def serve(ottla_bootstrap, registry_url):
    """Start another gateway: `with serve(connections_max=1) as served`."""
    from analytics.postgres.serving import serving

    return partial(serving, ottla_bootstrap, registry_url)


@pytest.fixture(scope="session")
def served(serve):
    with serve() as served:
        yield served


@pytest.fixture(scope="session")
def orders(ottla_bootstrap, registry_url, make_ottla_topic):
    from analytics.postgres.serving import ORDER, ORDER_SCHEMA
    from ottla.client.sync import Producer
    from ottla.formats import AvroSerializer

    topic = make_ottla_topic(partitions=2, prefix="orders")
    with Producer(ottla_bootstrap, value_serializer=AvroSerializer(registry_url, ORDER_SCHEMA)) as producer:
        producer.send(topic, ORDER, key=b"a", partition=0)
        producer.send(topic, dict.fromkeys(ORDER), key=b"b", partition=1)
    return topic


@pytest.fixture(scope="session")
def shared_client(served):
    with served.connect() as client:
        yield client


@pytest.fixture
def client(shared_client):
    """A psycopg connection in autocommit mode."""
    yield shared_client
    shared_client.execute("ROLLBACK; RESET ALL")


@pytest.fixture(scope="session")
def real_server():
    binaries = postgres.programs()
    if binaries is None:
        pytest.skip("PostgreSQL is not installed")
    with postgres.postgres_server(binaries) as server:
        yield server


@pytest.fixture(scope="module")
def real(real_server):
    """A connection to PostgreSQL."""
    with real_server.connect() as connection:
        yield connection


@pytest.fixture
def sampled(monkeypatch):
    """The topics whose columns the catalog has asked for."""
    from ottla.analytics import Connection

    topics = set()
    columns = Connection.columns

    def recording(connection, topic, latest=False):
        topics.add(topic)
        return columns(connection, topic, latest)

    monkeypatch.setattr(Connection, "columns", recording)
    return topics
