"""The secrets of a running platform: those in the settings of its brokers, services and clients, and of its connectors.

The platform is `ottla start`, whose services log in with OAUTHBEARER, or standalone services on a secured cluster.
Secrets begin with ``SECRET``, or are random ones of ``harness.planted_secrets``. No response, output of a command, log
line or command line may contain one.
"""

from __future__ import annotations

import asyncio
import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import product
from pathlib import Path
from random import Random
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_plus

import pytest

from harness import planted_secrets, seeds
from harness.clusters import OttlaNode
from harness.credentials import MODULE, UNSECURED_TOKENS, Authority, jaas, openssl, unsigned_token
from harness.http_stub import Reply, Request, http_stub
from harness.processes import children, wait_until
from harness.secured import SecuredCluster
from harness.secured_nodes import SECRET
from harness.secured_services import User
from harness.services import Service, serving
from harness.started import NAMES, started
from ottla.cli.launch.services_process import SERVICES, make_service, open_socket
from ottla.cli.main import run
from ottla.client.sync import Producer
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.config.definitions import broker_keys
from ottla.connect.config.connector_config import ConnectorPlugin, definition_of
from ottla.connect.connectors import CONNECTORS
from ottla.services import http
from ottla.services.metrics import Neighbours
from ottla.services.pool.pool import WorkerPool
from ottla.services.security.routes import HttpRoute

UNESCAPED = tuple(text for text in planted_secrets.AWKWARD if text.isascii() and not {*text} & {*'\\"$ '})
"""The characters that the harness can write to a JAAS entry of either broker."""
QUICK = {"connection.failed.authentication.delay.ms": "0", "group.initial.rebalance.delay.ms": "0"}
TOKEN = unsigned_token(sub="services", exp=2**32)
STATEMENTS = (
    *("SHOW PROPERTIES;", "SHOW QUERIES EXTENDED;", "SHOW CONNECTORS;", "DESCRIBE CONNECTOR `refused`;"),
    f"CREATE SINK CONNECTOR unknown WITH ('connector.class'='Unknown', \"azblob.account.key\" = '{SECRET}''s');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password'='{SECRET}' 'topics'='none');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password' '{SECRET}');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password'='{SECRET});",
    f"SET 'sasl.jaas.config'='{SECRET}';",
)
DESCRIBE_BROKER = "config describe broker 1 --all -o json"
COMMANDS = (
    *("profile show", "profile show -o json", "profile list", DESCRIBE_BROKER, "config describe broker 1"),
    *("doctor", "doctor -o json", "cluster brokers", "schema list", "connect list", "connect status refused"),
)


class Platform(NamedTuple):
    urls: dict[str, str]
    directory: Path
    pids: list[int]
    """Of the processes that run services."""
    admin: User
    client: dict[str, str]
    """The settings of the administrator's Kafka clients."""
    logs: list[Path]

    @property
    def password(self) -> str:
        return self.client["sasl.password"]

    def log_texts(self) -> dict[str, str]:
        return {log.name: log.read_text() for log in self.logs}

    def converter(self, **settings: str) -> dict[str, str]:
        """Return the settings of an Avro converter for the registry of this platform."""
        given = {"schema.registry.url": self.urls["registry"], **settings}
        return {"value.converter": "AvroConverter"} | {f"value.converter.{key}": text for key, text in given.items()}

    def planted(self, plugin: ConnectorPlugin) -> dict[str, str]:
        """Return a configuration that is never run, with a secret in each password and in some other settings."""
        address = self.urls["registry"].removeprefix("https://")
        passwords = [setting.name for setting in definition_of(plugin) if setting.secret]
        return {
            "connector.class": plugin.class_name,
            "consumer.override.sasl.jaas.config": jaas("PLAIN", username="admin", password=f"{SECRET}-in-jaas"),
            "value.converter.basic.auth.user.info": f"admin:{SECRET}-of-converter",
            "value.converter.schema.registry.url": f"https://admin:{SECRET}-in-url@{address}",
            "connection.url": f"jdbc:postgresql://{address}/shop?user=shop&password={SECRET}-in-parameter",
            **{name.replace("*", "sasl.password"): f"{SECRET}-{name}" for name in passwords},
        }

    def put_connector(self, name: str, config: dict[str, str]) -> None:
        reply = self.admin.ask(self.urls["connect"], f"/connectors/{name}/config", config, method="PUT")
        assert (reply.status, SECRET in reply.text) == (201, False), reply


@pytest.fixture(
    scope="module",
    params=[
        "start",
        *(pytest.param(name, marks=pytest.mark.soak) for name in ("ottla-1", "ottla-3", "apache-1", "apache-3")),
    ],
)
def platform(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    directory, rng = tmp_path_factory.mktemp("secrets"), Random(seeds.seed())
    kind, _, count = request.param.partition("-")
    if kind == "apache":
        request.getfixturevalue("apache_kafka")
    with embedded(directory, rng) if kind == "start" else standalone(kind, int(count), directory, rng) as running:
        yield running
    assert not leaks(running.log_texts())


@contextmanager
def embedded(directory: Path, rng: Random) -> Iterator[Platform]:
    password, client_secret = planted_secrets.secret(rng), planted_secrets.secret(rng, UNESCAPED)

    def issue_token(request: Request) -> Reply:
        given = b64decode(request.headers["Authorization"].removeprefix("Basic ")).decode()
        if f"services:{client_secret}" not in (given, unquote_plus(given)):
            return Reply(401, {"error": "invalid_client"})
        return Reply(200, {"access_token": TOKEN, "expires_in": 600})

    with http_stub(issue_token) as issuer:
        login = {"token.endpoint.url": issuer.url, "client.id": "services", "client.secret": client_secret}
        users = f"user_admin={planted_secrets.backslashed(password, chr(34))}"
        settings = {
            **broker_secrets(issuer.url, rng),
            "listeners": "SASL_SSL://127.0.0.1:0",
            **encrypted_stores(directory, rng),
            **UNSECURED_TOKENS,
            "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": f"{MODULE}.plain.PlainLoginModule required {users};",
            "ottla.services.client.sasl.mechanism": "OAUTHBEARER",
            **{f"ottla.services.client.sasl.oauthbearer.{key}": value for key, value in login.items()},
            "ksql.schema.registry.bearer.auth.issuer.endpoint.url": issuer.url,
            "ksql.schema.registry.bearer.auth.client.id": "services",
            "ksql.schema.registry.bearer.auth.client.secret": client_secret,
            "ottla.console.oidc.issuer.url": issuer.url,
            "ottla.console.oidc.client.id": "console",
            **{f"connect.{key}": value for key, value in worker_secrets(rng).items()},
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:admin;User:services",
            **QUICK,
            "ottla.flush": "never",
        }
        (file := directory / "server.properties").write_text(planted_secrets.properties_text(settings))
        with started(
            directory, "--config", str(file), "--services", "all", "--log-level", "debug", lines=len(NAMES) + 1
        ) as (process, urls):
            ca_file = str(directory / "tls" / "ca.pem")
            client = admin_client(urls["bootstrap"], password) | {
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": ca_file,
            }
            admin = User.with_password(ca_file, "admin", password)
            yield Platform(urls, directory, [process.pid], admin, client, [directory / "log"])


@contextmanager
def standalone(kind: str, count: int, directory: Path, rng: Random) -> Iterator[Platform]:
    passwords = {user: planted_secrets.secret(rng, UNESCAPED) for user in ("admin", "services")}
    cluster = SecuredCluster(kind, directory, passwords, count, QUICK)
    stores, ca_file = encrypted_stores(directory, rng), str(directory / "tls" / "ca.pem")
    urls, services = {"bootstrap": cluster.for_users}, list[Service]()
    own_nodes = [node for node in cluster.nodes if isinstance(node, OttlaNode)]
    with http_stub(Reply(404)) as issuer, ExitStack() as stack:
        for node in cluster.nodes:
            node.config["super.users"] += ";User:admin;User:services"
        for node in own_nodes:
            node.config = broker_secrets(issuer.url, rng) | node.config
            node.options = ["--log-level", "debug"]
        stack.enter_context(cluster.running())
        for name in SERVICES:
            settings = {
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "PLAIN",
                "sasl.jaas.config": jaas("PLAIN", username="services", password=passwords["services"]),
                "listeners": "https://127.0.0.1:0",
                **{f"listeners.https.{key}": value for key, value in stores.items()},
                "ottla.services.authentication": "basic",
                **service_secrets(name, urls, passwords["services"], ca_file, rng),
            }
            (file := directory / f"{name}.properties").write_text(planted_secrets.properties_text(settings))
            services.append(stack.enter_context(serving(name, cluster.for_users, directory, "--config", str(file))))
            urls[name] = services[-1].url
        client = admin_client(cluster.for_users, passwords["admin"])
        admin = User.with_password(ca_file, "admin", passwords["admin"])
        logs = [*(node.talk for node in own_nodes), *(service.log for service in services)]
        yield Platform(urls, directory, [service.process.pid for service in services], admin, client, logs)


def encrypted_stores(directory: Path, rng: Random) -> dict[str, str]:
    authority, password = Authority(directory / "tls"), planted_secrets.secret(rng, UNESCAPED)
    key, store = authority.file("encrypted.key"), Path(authority.file("broker.store.pem"))
    openssl("pkcs8", "-topk8", "-in", authority.file("broker.key"), "-out", key, "-passout", f"pass:{password}")
    store.write_text(Path(key).read_text() + Path(authority.file("broker.pem")).read_text())
    return authority.stores() | {"ssl.key.password": password}


def broker_secrets(issuer: str, rng: Random) -> dict[str, str]:
    """Return a secret for each password of a broker but those of its stores, for a URL, and for a plugin."""
    names = [key.name for key in broker_keys() if key.sensitive and not key.name.startswith("ssl.")]
    return {name: planted_secrets.secret(rng) for name in (*names, "rsm.config.secret_access_key")} | {
        "sasl.jaas.config": planted_secrets.jaas_entry(planted_secrets.secret(rng)),
        "sasl.oauthbearer.token.endpoint.url": with_login(issuer, "broker", planted_secrets.secret(rng)),
        "ottla.bootstrap.scram.credentials": f"SCRAM-SHA-512=[name=other,password={planted_secrets.marker(rng)}]",
        "ottla.metrics.listener": "127.0.0.1:0",
        "ottla.metrics.basic.auth.user.info": f"scraper:{planted_secrets.secret(rng)}",
    }


def worker_secrets(rng: Random) -> dict[str, str]:
    names = (f"{client}.ssl.key.password" for client in ("producer", "consumer", "admin"))
    return {name: planted_secrets.secret(rng) for name in names}


def service_secrets(name: str, urls: dict[str, str], password: str, ca_file: str, rng: Random) -> dict[str, str]:
    """Return the settings with which a standalone service reaches those that were started before it."""
    own = {service: with_login(url, "services", password) for service, url in urls.items() if service in SERVICES}
    if name == "registry":
        return {}
    if name == "connect":
        return worker_secrets(rng)
    registry = {"schema.registry.url": own["registry"], "schema.registry.ssl.truststore.location": ca_file}
    if name == "sql":
        return registry | {"ksql.connect.url": own["connect"]}
    if name == "rest":
        return registry
    return registry | {"ottla.console.connect.url": own["connect"], "ottla.console.sql.url": own["sql"]}


def with_login(url: str, user: str, password: str) -> str:
    return url.replace("://", f"://{user}:{quote(password, safe='')}@")


def admin_client(bootstrap: str, password: str) -> dict[str, str]:
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password}
    return {"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", **login}


@pytest.fixture(scope="module")
def pipeline(platform: Platform) -> Path:
    """Start a query that writes Avro, and two sinks of it. Return the file of the one with the right password."""
    statements = """
        CREATE STREAM orders (amount INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO', PARTITIONS=1);
        INSERT INTO orders VALUES (21);
        CREATE STREAM doubled WITH (KAFKA_TOPIC='doubled') AS SELECT amount * 2 AS amount FROM orders;
    """
    assert platform.admin.sql(platform.urls["sql"], statements).json
    trust = {"schema.registry.ssl.truststore.location": str(platform.directory / "tls" / "ca.pem")}
    for name, password in (("accepted", platform.password), ("refused", f"{SECRET}-wrong")):
        sink = {"connector.class": "FileStreamSink", "topics": "doubled", "file": str(platform.directory / name)}
        login = {"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": f"admin:{password}"}
        platform.put_connector(name, sink | platform.converter(**trust, **login))
    return platform.directory / "accepted"


def leaks(texts: dict[str, str]) -> dict[str, str]:
    """Return the beginning of the first secret of each text that has one, with the characters before it."""
    pattern = re.compile("|".join(map(re.escape, (SECRET, TOKEN))), re.IGNORECASE)
    found = {name: pattern.search(text) for name, text in texts.items()}
    fixed = {name: texts[name][max(0, at.start() - 80) : at.end() + 30] for name, at in found.items() if at}
    return fixed | planted_secrets.leaks(texts)


def wait_for_failure(platform: Platform, name: str = "refused") -> str:
    def task() -> Any:
        return platform.admin.ask(platform.urls["connect"], f"/connectors/{name}/status").json["tasks"][0]

    wait_until(lambda: task()["state"] == "FAILED", seconds=120, what="the failure of the sink", pause=0.1)
    return str(task()["trace"])


def test_a_query_and_a_converter_use_the_secured_registry(platform: Platform, pipeline: Path) -> None:
    wait_until(lambda: pipeline.exists() and "42" in pipeline.read_text(), seconds=120, what="the record in the file")
    assert "authentication failed" in wait_for_failure(platform)


def routes_of(service: str, bootstrap: str) -> list[tuple[str, str]]:
    """Return the method and the path of each route, from the service's own router."""
    declared: list[Any] = []

    async def make() -> None:
        with open_socket("127.0.0.1", 0) as listening:
            made = make_service(service, {"bootstrap.servers": bootstrap}, listening, WorkerPool(), Neighbours())
        if service == "console":
            await made.stop()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(http, "Starlette", lambda routes, **_: declared.extend(routes))
        asyncio.run(make())
    routes = [route for route in declared if isinstance(route, HttpRoute)]
    return [(method, route.path) for route in routes for method in sorted(route.methods or ()) if method != "HEAD"]


def filled(path: str, values: dict[str, list[str]]) -> list[str]:
    """Return a path with each combination of the values of its parameters. Other parameters get 1."""
    names = re.findall(r"\{(\w+)", path)
    template = re.sub(r"\{.*?\}", "{}", path)
    return [template.format(*chosen) for chosen in product(*(values.get(name, ["1"]) for name in names))]


def store_stopped_connectors(platform: Platform, configs: dict[str, dict[str, str]]) -> None:
    """Write connectors to the config topic. The API would reject most of them."""
    with Producer.from_config(platform.client) as producer:
        for name, settings in configs.items():
            config = {"name": name, **settings}
            for kind, value in (("target-state", {"state": "STOPPED"}), ("connector", {"properties": config})):
                producer.send("connect-configs", json.dumps(value).encode(), key=f"{kind}-{name}".encode())
    path = f"/connectors/{config['name']}"
    wait_until(lambda: platform.admin.ask(platform.urls["connect"], path).status == 200, seconds=60, what="connectors")


@pytest.mark.usefixtures("pipeline")
def test_no_response_has_a_secret(platform: Platform) -> None:
    wait_for_failure(platform)
    stopped_connectors = {f"stopped-{number}": platform.planted(plugin) for number, plugin in enumerate(CONNECTORS)}
    store_stopped_connectors(platform, stopped_connectors)
    values = {
        "name": ["refused", "stopped-0"],
        "task": ["0"],
        "topic": ["connect-configs", "connect-status", "_confluent-ksql-default__command_topic"],
        "subject": ["orders-value"],
        "group": ["connect-cluster"],
        "plugin": ["FileStreamSink"],
        "cluster_id": [platform.admin.ask(platform.urls["rest"], "/v3/clusters").json["data"][0]["cluster_id"]],
    }
    routes = {service: routes_of(service, platform.urls["bootstrap"]) for service in SERVICES}
    # An event stream would wait for a new record.
    routes["rest"] = [(method, path) for method, path in routes["rest"] if not path.endswith("/events")]
    targets = {
        service: [target for method, path in table if method == "GET" for target in filled(path, values)]
        for service, table in routes.items()
    }
    targets["connect"].append("/connectors?expand=info&expand=status")
    targets["console"] = [re.sub("/records$", "/records?limit=200", path) for path in targets["console"]]
    targets["console"] += [f"/api/v1/connect{path}" for path in targets["connect"] if "refused" in path or "?" in path]
    admin, stranger = platform.admin, User.with_password(str(platform.directory / "tls" / "ca.pem"), "admin", SECRET)
    replies = {}
    for service, table in routes.items():
        url = platform.urls[service]
        replies |= {f"{service} GET {path}": admin.first_event(url, path) for path in targets[service]}
        replies[f"{service} with a wrong password"] = stranger.ask(url, targets[service][0])
        for method, path in table:  # Errors: no such resource, and a body that no route accepts.
            target = re.sub(r"\{.*?\}", "missing", path)
            body = None if method == "GET" else [{"password": SECRET}]
            replies[f"{service} {method} {target}"] = admin.ask(url, target, body, method=method)
    sink = {"connector.class": "FileStreamSink", "topics": "doubled", "file": str(platform.directory / "made")}
    options = sink | platform.converter(**{"basic.auth.user.info": f"admin:{SECRET}"})
    made = f"CREATE SINK CONNECTOR made WITH ({', '.join(f'{key!r}={text!r}' for key, text in options.items())});"
    replies |= {f"sql {text}": admin.sql(platform.urls["sql"], text) for text in (made, *STATEMENTS)}
    replies["sql /query"] = admin.ask(platform.urls["sql"], "/query", {"ksql": made})
    assert replies[f"sql {made}"].status == 200
    properties = {"ksql": "SHOW PROPERTIES;", "streamsProperties": {"sasl.password": SECRET}}
    replies["sql with properties"] = admin.ask(platform.urls["sql"], "/ksql", properties)
    for plugin in CONNECTORS:
        config = platform.planted(plugin)
        path, stopped = f"/connector-plugins/{plugin.class_name}/config/validate", {"initial_state": "STOPPED"}
        replies[f"connect PUT {path}"] = admin.ask(platform.urls["connect"], path, config, method="PUT")
        new = {"name": plugin.simple_name, "config": config, **stopped}
        replies[f"connect POST {plugin.class_name}"] = admin.ask(platform.urls["connect"], "/connectors", new)
    found = leaks({name: reply.text for name, reply in replies.items()})
    assert not found, json.dumps(found, indent=1)
    for shown in ("connect GET /connectors/stopped-0", "console GET /api/v1/topics/connect-configs/records?limit=200"):
        assert "[hidden]" in replies[shown].text


def random_config(plugin: ConnectorPlugin, rng: Random) -> dict[str, str]:
    """Return a configuration that is never run, with a random secret in each password, URL and kind of value."""
    holders = planted_secrets.HOLDERS
    config = {name: hold(planted_secrets.secret(rng)) for name, hold in holders.items()}
    for setting in definition_of(plugin):
        for name in (setting.name, *setting.aliases):
            if setting.secret:
                config[name.replace("*", "sasl.password")] = planted_secrets.secret(rng)
            elif name.endswith(("url", "uri", "endpoint")):
                config[name] = holders[rng.choice(["raw.url", "encoded.url", "jdbc"])](planted_secrets.secret(rng))
    for prefix in ("consumer.override.", "producer.override.", "ottla.client."):
        config[f"{prefix}sasl.jaas.config"] = holders["sasl.jaas.config"](planted_secrets.secret(rng))
    config["value.converter.schema.registry.url"] = holders["raw.url"](planted_secrets.secret(rng))
    return config | {"connector.class": plugin.class_name, "value.converter": "AvroConverter"}


def create_statement(name: str, config: dict[str, str]) -> str:
    options = ", ".join("'{}'='{}'".format(key, value.replace("'", "''")) for key, value in config.items())
    return f"CREATE SINK CONNECTOR `{name}` WITH ({options});"


def quote_request(request: Request) -> Reply:
    return Reply(400, {"refused": request.target, "headers": dict(request.headers)})


def fail_with_quoted_secrets(platform: Platform, name: str, rng: Random) -> None:
    """Run an HTTP sink until it fails with a response that quotes its credentials."""
    in_headers = tuple(text for text in planted_secrets.AWKWARD if text.isascii() and text != "|")
    with http_stub(quote_request) as server:
        config = {
            "connector.class": "HttpSink",
            "topics": "doubled",
            "value.converter": "StringConverter",
            "http.api.url": f"{server.url}/?token={planted_secrets.marker(rng)}",
            "auth.type": "BASIC",
            "connection.user": "app",
            "connection.password": planted_secrets.secret(rng),
            "headers": f"X-Tenant:{planted_secrets.secret(rng, in_headers)}",
            "errors.log.enable": "true",
        }
        platform.put_connector(name, config)
        assert "refused" in wait_for_failure(platform, name)


@pytest.mark.usefixtures("pipeline")
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 3))])
def test_random_secrets_are_in_no_response_record_view_or_log(platform: Platform, seed: int) -> None:
    rng, admin, urls = Random(seeds.seed(seed)), platform.admin, platform.urls
    configs = {f"random-{seed}-{number}": random_config(plugin, rng) for number, plugin in enumerate(CONNECTORS)}
    fail_with_quoted_secrets(platform, f"quoted-{seed}", rng)
    store_stopped_connectors(platform, configs)
    replies = {}
    for name, config in rng.sample(list(configs.items()), 8):
        validate = f"/connector-plugins/{config['connector.class']}/config/validate"
        replies[validate] = admin.ask(urls["connect"], validate, config, method="PUT")
        replies[f"PATCH {name}"] = admin.ask(urls["connect"], f"/connectors/{name}/config", {}, method="PATCH")
        statement = create_statement(f"new-{name}", config)
        replies[f"CREATE {name}"] = admin.sql(urls["sql"], statement)
        replies[f"cut {name}"] = admin.sql(urls["sql"], statement[: rng.randrange(len(statement))])
    replies["DESCRIBE"] = admin.sql(urls["sql"], f"DESCRIBE CONNECTOR `quoted-{seed}`;")
    listing = "/connectors?expand=info&expand=status"
    views = {
        "Connect": admin.ask(urls["connect"], listing),
        "console": admin.ask(urls["console"], f"/api/v1/connect{listing}"),
    }
    for topic in ("connect-configs", "connect-status"):
        views[topic] = admin.first_event(urls["console"], f"/api/v1/topics/{topic}/records?limit=200")
    views["PRINT"] = admin.sql(urls["sql"], f"PRINT 'connect-configs' FROM BEGINNING LIMIT {2 * len(configs)};")
    texts = {name: reply.text for name, reply in (replies | views).items()}
    found = leaks(texts | platform.log_texts())
    assert not found, json.dumps(found, indent=1)
    assert [name for name, reply in views.items() if "[hidden]" not in reply.text] == []


def test_a_masked_configuration_keeps_its_secret_only_for_the_same_host(platform: Platform) -> None:
    url, path = platform.urls["connect"], "/connectors/kept/config"
    with http_stub(Reply(200)) as server, http_stub(Reply(200)) as other:
        login = {"auth.type": "BASIC", "connection.user": "app", "connection.password": SECRET}
        config = {"connector.class": "HttpSink", "topics": "none", "http.api.url": server.url, **login}
        new = {"name": "kept", "config": config, "initial_state": "STOPPED"}
        assert platform.admin.ask(url, "/connectors", new).status == 201
        shown = platform.admin.ask(url, path).json
        assert platform.admin.ask(url, path, shown | {"topics": "other"}, method="PUT").status == 200
        refused = platform.admin.ask(url, path, shown | {"http.api.url": other.url}, method="PUT")
    assert (refused.status, "connection.password: [hidden] is the placeholder" in refused.text) == (400, True)


@pytest.mark.usefixtures("pipeline")
def test_no_command_line_has_a_secret(platform: Platform) -> None:
    lines = {}
    wait_until(lambda: len(descendants(platform.pids)) > 1, seconds=60, what="the worker of the persistent query")
    for pid in (*platform.pids, *descendants(platform.pids)):
        with suppress(FileNotFoundError, ProcessLookupError):  # An idle worker exits.
            lines[f"process {pid}"] = Path(f"/proc/{pid}/cmdline").read_text()
    assert not leaks(lines)


def descendants(pids: list[int]) -> list[int]:
    found = [child for pid in pids for child in children(pid)]
    return [*found, *descendants(found)] if found else []


@pytest.mark.usefixtures("pipeline")
def test_no_command_prints_a_secret(
    platform: Platform, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    wait_for_failure(platform)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    names = {"registry": "schema.registry.url", "connect": "ottla.connect.url", "sql": "ottla.sql.url"}
    ca_file, outputs = str(platform.directory / "tls" / "ca.pem"), {}
    wrong = planted_secrets.secret(Random(seeds.seed(1)))
    for user, password in (("right", platform.password), ("wrong", wrong)):
        settings = platform.client | {"sasl.password": password, "ssl.ca.location": ca_file}
        settings |= {key: with_login(platform.urls[service], "admin", password) for service, key in names.items()}
        options = [f"-X{key}={value}" for key, value in settings.items()]
        assert run(["profile", "create", user, "--use", "-b", platform.urls["bootstrap"], *options]) == 0
        for line in COMMANDS:
            code = run(line.split())
            outputs[f"{user}: {line}"] = "".join(capsys.readouterr())
            # These two report the connector that has failed.
            may_fail = user == "wrong" or line.startswith(("doctor", "connect status"))
            assert code == 0 or may_fail, (line, outputs[f"{user}: {line}"])
    found = leaks(outputs)
    assert not found, json.dumps(found, indent=1)
    assert "sasl.jaas.config" in outputs[f"right: {DESCRIBE_BROKER}"]
    assert "refused" in outputs["right: doctor"]
