"""A team's connector, for which libpq uses none of the worker's credentials."""

from harness.postgres_cdc.database import CdcDatabase, changes
from ottla.connect.config.worker_settings import worker_settings

WORKER = {
    "bootstrap.servers": "kafka.test:9092",
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "worker",
    "sasl.password": "workers-secret",
    "ottla.connect.teams": "a",
    "ottla.connect.team.a.hosts": "127.0.0.1",
}
CONNECTOR = {
    "database.password": "databases-secret",
    "offsets.storage.topic": "a.offsets",
    "ottla.client.sasl.username": "alice",
    "ottla.client.sasl.password": "alices-secret",
}


def test_it_captures_a_table_of_a_granted_server(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    source = database.source(CONNECTOR, restrictions=worker_settings(WORKER).restrictions.of_team("a"))
    assert source.config.is_confined
    assert changes(source.read(1)) == [("r", {"id": 1})]
