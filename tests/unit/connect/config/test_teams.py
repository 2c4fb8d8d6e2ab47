"""What a team's connector gets of its worker. Nothing here connects. Covers: connect/config/teams, confinement."""

from __future__ import annotations

import re
from pathlib import Path

import msgspec
import pytest

from ottla.connect.config.connector_config import problems
from ottla.connect.config.worker_settings import WorkerSettings, worker_settings
from ottla.connect.runtime.config_store import Author, Configs
from ottla.connect.tasks.messages import task_specification
from ottla.services.http_errors import HttpError

WORKER = {
    "bootstrap.servers": "kafka.test:9092",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "worker",
    "sasl.password": "planted",
    "ottla.connect.teams": "a,b",
    "ottla.connect.team.a.hosts": "db.test:5432,*.a.test,[::1]:80",
}
REGISTRY = "https://registry.test:8081"
LOGIN = {"name": "a.x", "ottla.client.sasl.username": "alice", "ottla.client.sasl.password": "alices-secret"}
SOURCE = LOGIN | {"offsets.storage.topic": "a.offsets"}
SINK = LOGIN | {"topics": "a.orders"}
DATAGEN = SOURCE | {"connector.class": "Datagen", "quickstart": "users", "kafka.topic": "a.users"}
HTTP = SINK | {"connector.class": "HttpSink", "http.api.url": "https://api.a.test/${key}"}
SEARCH = SINK | {"connector.class": "ElasticsearchSink", "connection.url": "http://one.a.test,http://[::1]"}
DATABASE_USER = {"connection.user": "reader", "connection.password": "readers-secret"}
JDBC = SINK | DATABASE_USER | {"connector.class": "JdbcSink", "connection.url": "jdbc:postgresql://db.test/shop"}
CAPTURE = {"database.hostname": "db.a.test", "database.user": "cdc", "database.password": "cdc-1", "topic.prefix": "a"}
POSTGRES = SOURCE | CAPTURE | {"connector.class": "PostgresConnector", "database.dbname": "shop"}
MYSQL = SOURCE | CAPTURE | {"connector.class": "MySqlConnector", "database.server.id": "7"}
MIRROR = SOURCE | {
    "connector.class": "MirrorSource",
    "source.cluster.alias": "east",
    "source.cluster.bootstrap.servers": "east.a.test:9092",
}
BUCKET = SINK | {"format.class": "JsonFormat", "flush.size": "1"}
S3 = BUCKET | {
    "connector.class": "S3Sink",
    "s3.bucket.name": "bucket",
    "store.url": "https://s3.a.test",
    "aws.access.key.id": "key",
    "aws.secret.access.key": "keys-secret",
}
AVRO = DATAGEN | {"value.converter": "AvroConverter", "value.converter.schema.registry.url": "http://registry.a.test"}


def errors_of(config: dict[str, str], worker: dict[str, str] | None = None, team: str = "a") -> dict[str, str]:
    settings = worker_settings(WORKER | (worker or {})).of_team(team)
    # The drivers are extras.
    found = problems(settings.with_converters(config), settings.restrictions)
    return {error.key: error.reason for error in found if "pip install" not in error.reason}


@pytest.fixture(autouse=True)
def without_aws_token(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("AWS_SESSION_TOKEN", "AWS_TOKEN"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize("config", [HTTP, SEARCH, JDBC, POSTGRES, MYSQL, MIRROR, S3, AVRO])
def test_a_server_needs_the_grant_of_the_connectors_team(config: dict[str, str]) -> None:
    assert errors_of(config) == {}
    assert "ottla.connect.team.b.hosts" in " ".join(errors_of(config, team="b").values())


@pytest.mark.parametrize(
    ("config", "key", "value", "reason"),
    [
        (DATAGEN, "ottla.client.sasl.username", "", "its own Kafka login"),
        (DATAGEN, "ottla.client.sasl.password", "", "the password is missing"),
        (DATAGEN, "ottla.client.security.protocol", "PLAINTEXT", "its own Kafka login"),
        (DATAGEN, "ottla.client.ssl.keystore.location", "/worker.pem", "a.directories"),
        (DATAGEN, "ottla.client.sasl.oauthbearer.token.endpoint.url", "https://other.test", "a.hosts"),
        (DATAGEN, "offsets.storage.topic", "", "needs its own"),
        (DATAGEN, "offsets.storage.topic", " connect-offsets", "needs its own"),
        (DATAGEN, "producer.override.bootstrap.servers", "east.a.test:9092", "the worker's brokers"),
        (DATAGEN, "schema.filename", "/schema.avsc", "a.directories"),
        (DATAGEN, "kafka.topic", "${env:HOME}", "a.config.providers"),
        (DATAGEN | {"transforms": "f"}, "transforms.f.type", "os:getcwd", "a.plugins"),
        (DATAGEN | {"predicates": "p"}, "predicates.p.type", "os:getcwd", "a.plugins"),
        (AVRO, "value.converter.schema.registry.url", "http://registry.a.test,http://other.test", "a.hosts"),
        (AVRO, "value.converter.schema.registry.ssl.keystore.location", "/worker.pem", "a.directories"),
        (HTTP, "http.api.url", "https://api.a.test@other.test/", "other.test:443"),
        (HTTP, "http.api.url", "https://nota.test/", "a.hosts"),
        (HTTP, "http.proxy.host", "other.test", "other.test:8080"),
        (HTTP, "oauth2.token.url", "https://other.test/token", "a.hosts"),
        (HTTP, "reporter.bootstrap.servers", "other.test:9092", "a.hosts"),
        (HTTP, "consumer.override.bootstrap.servers", "east.a.test:9092,other.test:9092", "a.hosts"),
        (HTTP, "https.ssl.keystore.location", "/worker.pem", "a.directories"),
        (JDBC, "connection.url", "jdbc:postgresql://db.test:5433/shop", "db.test:5433"),
        (JDBC, "connection.url", "jdbc:postgresql://db.test,other.test/shop", "other.test:5432"),
        (JDBC, "connection.url", "jdbc:postgresql://db.test/shop?sslkey=/worker.pem", "a.directories"),
        (JDBC, "connection.url", "jdbc:sqlite:shop.db", "SQLite is for administrators"),
        (JDBC, "connection.password", "", "the worker's own credentials"),
        (POSTGRES, "database.hostname", "/run/postgresql,db.a.test", "not one host name"),
        (POSTGRES, "database.password", "", "the worker's own credentials"),
        (POSTGRES, "signal.kafka.bootstrap.servers", "other.test:9092", "a.hosts"),
        (MIRROR, "source.consumer.metadata.broker.list", "other.test:9092", "a.hosts"),
        (MIRROR, "source.cluster.config.providers", "env", "only the worker's settings"),
        (S3, "store.url", "", "names its server"),
        (S3, "store.url", "file:///bucket", "a.directories"),
        (S3 | {"store.url": "file:///"}, "directory.delim", "-", "only / in a local folder"),
        (S3, "s3.proxy.url", "http://other.test:3128", "a.hosts"),
        (S3, "aws.access.key.id", "", "the worker's own credentials"),
        (BUCKET | {"gcs.bucket.name": "bucket"}, "connector.class", "GcsSink", "a.plugins"),
        (SINK | {"connector.class": "FileStreamSink"}, "file", "out", "a.directories"),
    ],
)
def test_a_setting_that_would_borrow_from_the_worker_is_refused(
    config: dict[str, str], key: str, value: str, reason: str
) -> None:
    assert reason in errors_of(config | {key: value})[key]


def test_the_workers_session_token_is_not_sent_with_a_teams_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_SESSION_TOKEN", "planted")
    assert list(errors_of(S3)) == ["aws.session.token"]


def test_a_task_of_a_team_gets_no_credential_of_the_worker() -> None:
    jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="u" password="planted";'
    planted = {
        "ssl.keystore.location": "/planted.p12",
        "ssl.keystore.password": "planted",
        "ssl.key.password": "planted",
        "producer.sasl.jaas.config": jaas,
        "consumer.sasl.oauthbearer.client.secret": "planted",
        "admin.ssl.certificate.pem": "planted",
        "value.converter": "AvroConverter",
        "value.converter.schema.registry.url": REGISTRY,
        "key.converter": "AvroConverter",
        "key.converter.schema.registry.url": REGISTRY.replace("://", "://worker:planted@"),
        "key.converter.bearer.auth.token": "planted",
        "ottla.converter.registry.url": REGISTRY,
        "ottla.converter.registry.basic.auth.user.info": "worker:planted",
        "config.providers": "planted",
        "config.providers.planted.class": "EnvVarConfigProvider",
    }

    def task_of(settings: WorkerSettings, config: dict[str, str]) -> bytes:
        return msgspec.json.encode(task_specification(settings, "a.x", settings.with_converters(config)))

    worker = worker_settings(WORKER | planted)
    assert task_of(worker, {"connector.class": "Datagen"}).count(b"planted") > 10
    assert b"planted" not in task_of(worker.of_team("a"), DATAGEN)
    assert errors_of(DATAGEN, planted) == {}
    config = worker.of_team("a").with_converters(DATAGEN)
    assert config["value.converter.schema.registry.basic.auth.user.info"] == "alice:alices-secret"


def test_a_file_provider_reads_only_the_directories_of_the_team(tmp_path: Path) -> None:
    worker = {"config.providers": "file", "config.providers.file.class": "FileConfigProvider"}
    for team in "ab":
        (tmp_path / team).mkdir()
        (tmp_path / team / "secrets").write_text("password=secret\n")
        grants = {"directories": str(tmp_path / team), "config.providers": "file"}
        worker |= {f"ottla.connect.team.{team}.{name}": value for name, value in grants.items()}
    config = DATAGEN | {"ottla.client.sasl.password": f"${{file:{tmp_path}/a/secrets:password}}"}
    assert errors_of(config, worker) == {}
    assert "outside" in errors_of(config, worker, team="b")["ottla.client.sasl.password"]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"ottla.connect.teams": "a,a.b"}, "not a valid name"),
        ({"ottla.connect.team.c.hosts": "*"}, "for a team in ottla.connect.teams"),
        ({"ottla.connect.team.a.host": "*"}, "ottla.connect.team.a.host"),
        ({"ottla.connect.team.a.hosts": "https://db.test"}, "not of the form HOST"),
        ({"ottla.connect.team.a.config.providers": "env"}, "not in config.providers"),
        ({"connector.client.config.override.policy": "None"}, "their own logins"),
        (
            {
                "config.providers": "env",
                "config.providers.env.class": "EnvVarConfigProvider",
                "ottla.connect.team.a.config.providers": "env",
            },
            "allowlist.pattern is not set",
        ),
    ],
)
def test_a_worker_refuses_grants_that_cannot_work(settings: dict[str, str], reason: str) -> None:
    with pytest.raises(ValueError, match=re.escape(reason)):
        worker_settings(WORKER | settings)


def test_a_member_cannot_patch_a_stored_secret_to_another_host() -> None:
    configs = Configs(restrictions=worker_settings(WORKER | {"ottla.connect.team.a.hosts": "one,two"}).restrictions)
    member = Author("User:alice", is_member=True)
    sink = HTTP | {"http.api.url": "http://one", "headers": "X-Key:s3cret"}
    configs.apply(configs.put("a.x", sink, author=member).records[0], 0)
    configs.apply(configs.change("a.x", {"topics": "a.u"}, member).records[0], 1)
    assert configs.find("a.x")["headers"] == "X-Key:s3cret"
    with pytest.raises(HttpError, match=r"headers: \[hidden\] is the placeholder"):
        configs.change("a.x", {"http.api.url": "http://two"}, member)
    assert configs.change("a.x", {"http.api.url": "http://two"}).records


def test_a_connector_keeps_the_team_that_it_was_created_with() -> None:
    before, after = Configs(), Configs(restrictions=worker_settings(WORKER).restrictions)
    member = Author("User:alice", is_member=True)
    (older,) = before.put("a.old", DATAGEN | {"name": "a.old"}).records
    (newer,) = after.put("a.x", DATAGEN, author=member).records
    for configs in (before, after):
        configs.apply(older, 0)
        configs.apply(newer, 1)
    with pytest.raises(HttpError, match="belongs to the administrators"):
        after.change("a.old", {"iterations": "1"}, member)
    after.apply(after.change("a.old", {"iterations": "1"}).records[0], 2)
    assert after.teams == before.teams == {"a.x": "a"}
    with pytest.raises(HttpError, match="team a, which is not in the worker"):
        before.change("a.x", {"iterations": "1"})
