"""`ottla start` whose services log in with OAUTHBEARER, and the secrets of their settings and connectors.

Secrets begin with ``SECRET``, or are random ones of ``harness.planted_secrets``.
No response, log line or command line may contain one.
"""

from __future__ import annotations

import asyncio
import json
import re
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest

from harness import planted_secrets, seeds
from harness.credentials import UNSECURED_TOKENS, Authority, jaas, openssl, unsigned_token
from harness.http_stub import Reply, Request, http_stub
from harness.processes import children, wait_until
from harness.secured_nodes import SECRET
from harness.secured_services import User
from harness.started import started
from ottla.cli.launch.services_process import SERVICES, make_service, open_socket
from ottla.client.sync import Producer
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.connect.config.connector_config import ConnectorPlugin, definition_of
from ottla.connect.connectors import CONNECTORS
from ottla.runtime.http_client import basic_auth
from ottla.services import http
from ottla.services.metrics import Neighbours
from ottla.services.pool.pool import WorkerPool
from ottla.services.security.routes import HttpRoute

PASSWORD, CLIENT_SECRET, KEY_PASSWORD = (f"{SECRET}-of-{name}" for name in ("admin", "services", "key"))
TOKEN = unsigned_token(sub="services", exp=2**32)
ENCODED = (TOKEN, *(b64encode(text.encode()).decode() for text in (f"admin:{PASSWORD}", f"services:{CLIENT_SECRET}")))
STATEMENTS = (
    *("SHOW PROPERTIES;", "SHOW QUERIES EXTENDED;", "SHOW CONNECTORS;", "DESCRIBE CONNECTOR `refused`;"),
    f"CREATE SINK CONNECTOR unknown WITH ('connector.class'='Unknown', \"azblob.account.key\" = '{SECRET}''s');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password'='{SECRET}' 'topics'='none');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password' '{SECRET}');",
    f"CREATE SINK CONNECTOR incomplete WITH ('connection.password'='{SECRET});",
    f"SET 'sasl.jaas.config'='{SECRET}';",
)


class Platform(NamedTuple):
    urls: dict[str, str]
    directory: Path
    pid: int
    admin: User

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


def issue_token(request: Request) -> Reply:
    if request.headers["Authorization"] != basic_auth("services", CLIENT_SECRET):
        return Reply(401, {"error": "invalid_client"})
    return Reply(200, {"access_token": TOKEN, "expires_in": 600})


@pytest.fixture(scope="module")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    directory = tmp_path_factory.mktemp("secrets")
    authority = Authority(directory / "tls")
    key, store = authority.file("encrypted.key"), Path(authority.file("broker.store.pem"))
    openssl("pkcs8", "-topk8", "-in", authority.file("broker.key"), "-out", key, "-passout", f"pass:{KEY_PASSWORD}")
    store.write_text(Path(key).read_text() + Path(authority.file("broker.pem")).read_text())
    with http_stub(issue_token) as issuer:
        login = {"token.endpoint.url": issuer.url, "client.id": "services", "client.secret": CLIENT_SECRET}
        settings = {
            "listeners": "SASL_SSL://127.0.0.1:0",
            **authority.stores(),
            "ssl.key.password": KEY_PASSWORD,
            **UNSECURED_TOKENS,
            "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("PLAIN", user_admin=PASSWORD),
            "ottla.services.client.sasl.mechanism": "OAUTHBEARER",
            **{f"ottla.services.client.sasl.oauthbearer.{key}": value for key, value in login.items()},
            "ksql.schema.registry.bearer.auth.issuer.endpoint.url": issuer.url,
            "ksql.schema.registry.bearer.auth.client.id": "services",
            "ksql.schema.registry.bearer.auth.client.secret": CLIENT_SECRET,
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:admin;User:services",
            "connection.failed.authentication.delay.ms": "0",
            "group.initial.rebalance.delay.ms": "0",
            "ottla.flush": "never",
        }
        file = directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        with started(directory, "--config", str(file), "--services", "all") as (process, urls):
            yield Platform(
                urls, directory, process.pid, User.with_password(authority.file("ca.pem"), "admin", PASSWORD)
            )
    assert not leaks({"the log": (directory / "log").read_text()})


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
    for name, password in (("accepted", PASSWORD), ("refused", f"{SECRET}-wrong")):
        sink = {"connector.class": "FileStreamSink", "topics": "doubled", "file": str(platform.directory / name)}
        login = {"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": f"admin:{password}"}
        platform.put_connector(name, sink | platform.converter(**trust, **login))
    return platform.directory / "accepted"


def leaks(texts: dict[str, str]) -> dict[str, str]:
    """Return the beginning of the first secret of each text that has one, with the characters before it."""
    pattern = re.compile("|".join(map(re.escape, (SECRET, *ENCODED))), re.IGNORECASE)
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
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD}
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(platform.directory / "tls" / "ca.pem")}
    with Producer.from_config({"bootstrap.servers": platform.urls["bootstrap"], **tls, **login}) as producer:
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
    }
    routes = {service: routes_of(service, platform.urls["bootstrap"]) for service in SERVICES}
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
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 10))])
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
    found = leaks(texts | {"the log": (platform.directory / "log").read_text()})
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
    services, lines = children(platform.pid)[0], {}
    wait_until(lambda: bool(children(services)), seconds=60, what="the worker of the persistent query")
    for pid in (platform.pid, services, *children(services)):
        with suppress(FileNotFoundError, ProcessLookupError):  # An idle worker exits.
            lines[f"process {pid}"] = Path(f"/proc/{pid}/cmdline").read_text()
    assert not leaks(lines)
