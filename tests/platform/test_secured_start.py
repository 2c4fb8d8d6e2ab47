"""`ottla start` with SASL_SSL and ACLs: its services have the listener's certificate, users and permissions.

alice may use the topics ``shop*``, and bob may only read them. Only the administrator may use ``payroll``.
"""

from __future__ import annotations

import asyncio
import json
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

import pytest
from h2.connection import H2Connection
from h2.events import ResponseReceived
from wsproto import ConnectionType, WSConnection, events

from harness.clusters import ottla_command
from harness.credentials import UNSECURED_TOKENS, Authority, jaas, unsigned_token
from harness.processes import children, wait_until
from harness.secured_nodes import SECRET
from harness.secured_services import SCHEMA, User, on_cluster, on_topics
from harness.started import started
from ottla.client import Admin
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.operations.acls import create_acls
from ottla.security.acls.model import Operation

PASSWORDS = {name: f"{SECRET}-of-{name}" for name in ("admin", "alice", "auditor", "bob", "prometheus", "service")}
PATHS = {"registry": "/subjects", "connect": "/", "sql": "/info", "console": "/api/v1/topics"}
STREAMS = """
    CREATE STREAM payroll (id INT KEY, salary INT) WITH (KAFKA_TOPIC='payroll', VALUE_FORMAT='AVRO', PARTITIONS=1);
    CREATE STREAM orders (id INT KEY, amount INT) WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='AVRO', PARTITIONS=1);
    INSERT INTO payroll VALUES (1, 987654);
    INSERT INTO orders VALUES (1, 5);
    CREATE TABLE salaries WITH (KAFKA_TOPIC='payroll-sums') AS SELECT id, SUM(salary) AS total FROM payroll GROUP BY id;
"""


class Platform(NamedTuple):
    urls: dict[str, str]
    directory: Path
    pid: int

    @property
    def ca_file(self) -> str:
        return str(self.directory / "tls" / "ca.pem")

    def user(self, name: str) -> User:
        return User.with_password(self.ca_file, name, PASSWORDS[name])

    def client(self, name: str) -> dict[str, str]:
        return {
            "bootstrap.servers": self.urls["bootstrap"],
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.ca_file,
            "sasl.mechanism": "PLAIN",
            "sasl.username": name,
            "sasl.password": PASSWORDS[name],
        }


@pytest.fixture(scope="module")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    directory = tmp_path_factory.mktemp("secured")
    plain_users = {f"user_{name}": password for name, password in PASSWORDS.items() if name != "service"}
    settings = {
        "listeners": "SASL_SSL://127.0.0.1:0",
        **Authority(directory / "tls").stores(),
        **UNSECURED_TOKENS,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("PLAIN", **plain_users),
        "ottla.bootstrap.scram.credentials": f"SCRAM-SHA-256=[name=service,password={PASSWORDS['service']}]",
        "ottla.services.client.sasl.username": "service",
        "ottla.services.client.sasl.password": PASSWORDS["service"],
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:admin;User:service",
        "connection.failed.authentication.delay.ms": "0",
        "group.initial.rebalance.delay.ms": "0",
        "ottla.flush": "never",
    }
    file = directory / "server.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    with started(directory, "--config", str(file), "--services", "all") as (process, urls):
        running = Platform(urls, directory, process.pid)

        async def grant() -> None:
            async with Admin.from_config(running.client("admin")) as admin:
                alice = on_topics("alice", "shop", Operation.READ, Operation.WRITE, Operation.CREATE)
                bob = on_topics("bob", "shop", Operation.READ)
                bob += on_topics("bob", "connect-configs", Operation.DESCRIBE)
                watcher = on_topics("prometheus", "connect-configs", Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
                auditor = on_topics("auditor", "payroll", Operation.DESCRIBE)
                await create_acls(
                    admin, [*alice, *auditor, *bob, *watcher, on_cluster("prometheus", Operation.DESCRIBE)]
                )

        asyncio.run(grant())
        scraper = running.user("prometheus")
        wait_until(lambda: scraper.ask(urls["registry"], "/metrics").status == 200, seconds=60, what="the ACLs")
        assert running.user("admin").sql(urls["sql"], STREAMS).json
        yield running
    assert SECRET not in (directory / "log").read_text()


@pytest.mark.parametrize("service", PATHS)
def test_a_service_accepts_the_passwords_and_tokens_of_the_cluster(platform: Platform, service: str) -> None:
    url, path, ca_file = platform.urls[service], PATHS[service], platform.ca_file
    assert url.startswith("https://")
    refused = User(ca_file).ask(url, path)
    assert (refused.status, refused.challenge) == (401, 'Basic realm="Ottla", charset="UTF-8"')
    assert User(ca_file).ask(url, "/readyz").status == 200
    for name in ("alice", "service"):  # with PLAIN and with SCRAM
        assert platform.user(name).ask(url, path).status == 200
    assert User.with_password(ca_file, "alice", PASSWORDS["bob"]).ask(url, path).status == 401
    assert User(ca_file, f"Bearer {unsigned_token()}").ask(url, path).status == 200
    assert User(ca_file, f"Bearer {unsigned_token(iat=1, exp=2)}").ask(url, path).status == 401
    assert [platform.user(name).ask(url, "/metrics").status for name in ("alice", "prometheus")] == [403, 200]


def test_http_2_is_negotiated_and_authenticated(platform: Platform) -> None:
    user, port = platform.user("alice"), urlsplit(platform.urls["sql"]).port
    user.context.set_alpn_protocols(["h2", "http/1.1"])
    head = [(":method", "GET"), (":path", "/info"), (":scheme", "https"), (":authority", "localhost")]
    client, statuses = H2Connection(), dict[int, bytes]()
    client.initiate_connection()
    client.send_headers(1, [*head, ("authorization", str(user.authorization))], end_stream=True)
    client.send_headers(3, head, end_stream=True)
    with user.context.wrap_socket(
        socket.create_connection(("127.0.0.1", port), 60), server_hostname="localhost"
    ) as tls:
        assert tls.selected_alpn_protocol() == "h2"
        while len(statuses) < 2:
            tls.sendall(client.data_to_send())
            data = tls.recv(65536)
            assert data, "the connection was closed"
            responses = [event for event in client.receive_data(data) if isinstance(event, ResponseReceived)]
            statuses |= {event.stream_id: dict(event.headers)[b":status"] for event in responses}
    assert statuses == {1: b"200", 3: b"401"}


def first_event(platform: Platform, user: User, text: str) -> events.Event:
    """Return the rejection of a query on `/ws/query`, or its first frame."""
    client, port = WSConnection(ConnectionType.CLIENT), urlsplit(platform.urls["sql"]).port
    headers = [] if user.authorization is None else [(b"authorization", user.authorization.encode())]
    target = f"/ws/query?{urlencode({'request': json.dumps({'ksql': text})})}"
    with user.context.wrap_socket(
        socket.create_connection(("127.0.0.1", port), 60), server_hostname="localhost"
    ) as tls:
        tls.sendall(client.send(events.Request("localhost", target, extra_headers=headers)))
        while True:
            client.receive_data(tls.recv(65536) or None)
            if found := [event for event in client.events() if not isinstance(event, events.AcceptConnection)]:
                return found[0]


def test_a_websocket_needs_credentials_and_permissions(platform: Platform) -> None:
    rejection = first_event(platform, User(platform.ca_file), "SELECT * FROM orders EMIT CHANGES;")
    assert isinstance(rejection, events.RejectConnection)
    assert rejection.status_code == 401
    for source, expected in (("orders", "AMOUNT"), ("TOPIC 'payroll'", "User:bob needs Read on Topic:payroll")):
        frame = first_event(platform, platform.user("bob"), f"SELECT * FROM {source} EMIT CHANGES;")
        assert isinstance(frame, events.TextMessage)
        assert expected in frame.data


@pytest.mark.parametrize(
    ("name", "statement", "needs"),
    [
        ("alice", "SELECT * FROM TOPIC 'payroll';", "Read on Topic:payroll"),
        ("alice", "PRINT payroll FROM BEGINNING;", "Read on Topic:payroll"),
        ("alice", "PRINT 'connect-configs';", "Read on Topic:connect-configs"),
        ("alice", "CREATE STREAM c WITH (KAFKA_TOPIC='other') AS SELECT * FROM orders;", "Write on Topic:other"),
        (
            "alice",
            (
                "CREATE TABLE c WITH (KAFKA_TOPIC='shop-c', LATE_TOPIC='other') AS "
                "SELECT 1 AS one, COUNT(*) FROM orders WINDOW SESSION (1 HOUR) GROUP BY 1;"
            ),
            "Write on Topic:other",
        ),
        ("alice", "CREATE STREAM c WITH (KAFKA_TOPIC='payroll', VALUE_FORMAT='AVRO');", "Read on Topic:payroll"),
        ("alice", "CREATE STREAM c WITH (KAFKA_TOPIC='shop', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1);", "Alter on"),
        ("alice", "DROP STREAM orders DELETE TOPIC;", "Delete on Topic:shop-orders"),
        ("alice", "ASSERT TOPIC payroll;", "Describe on Topic:"),
        ("alice", "TERMINATE ALL;", "Alter on Cluster"),
        ("alice", "CREATE TYPE t AS INT;", "Alter on Cluster"),
        ("alice", "SHOW CONNECTORS;", "Alter on Cluster"),
        ("bob", "INSERT INTO orders VALUES (2, 2);", "Write on Topic:shop-orders"),
        ("bob", "DROP STREAM orders;", "Write on Topic:shop-orders"),
        ("bob", "ALTER STREAM orders ADD COLUMN extra INT;", "Write on Topic:shop-orders"),
        ("bob", "CREATE STREAM n (v INT) WITH (KAFKA_TOPIC='shop-n', VALUE_FORMAT='JSON', PARTITIONS=1);", "Create on"),
    ],
)
def test_sql_refuses_what_the_acls_forbid(platform: Platform, name: str, statement: str, needs: str) -> None:
    reply = platform.user(name).sql(platform.urls["sql"], statement)
    assert (reply.status, f"User:{name} needs {needs}" in reply.text) == (403, True), reply


@pytest.mark.parametrize(
    ("statement", "operation"),
    [
        ("SELECT * FROM payroll;", "Read"),
        ("SELECT * FROM (SELECT * FROM payroll) AS hidden;", "Read"),
        ("SELECT missing FROM payroll;", "Read"),
        ("EXPLAIN SELECT * FROM payroll;", "Read"),
        ("CREATE STREAM c WITH (KAFKA_TOPIC='shop-c') AS SELECT * FROM payroll;", "Read"),
        ("INSERT INTO payroll VALUES (2, 2);", "Write"),
        ("INSERT INTO payroll SELECT * FROM payroll;", "Read"),
        ("ALTER STREAM payroll ADD COLUMN bonus INT;", "Write"),
    ],
)
def test_a_stream_is_unknown_without_describe_and_refused_with_it(
    platform: Platform, statement: str, operation: str
) -> None:
    hidden, described = (platform.user(name).sql(platform.urls["sql"], statement) for name in ("alice", "auditor"))
    assert (hidden.status, "unknown stream or table 'PAYROLL'" in hidden.text) == (400, True), hidden
    assert (described.status, f"needs {operation} on Topic:payroll" in described.text) == (403, True), described


def test_sql_runs_and_lists_what_the_acls_allow(platform: Platform) -> None:
    url, alice, admin = platform.urls["sql"], platform.user("alice"), platform.user("admin")
    assert alice.sql(url, "CREATE STREAM copied WITH (KAFKA_TOPIC='shop-copy') AS SELECT * FROM orders;").json
    assert platform.user("bob").sql(url, "SELECT * FROM copied EMIT CHANGES LIMIT 1;").json[1]["row"]["columns"] == [
        1,
        5,
    ]
    for listing in (
        "SHOW STREAMS;",
        "SHOW ALL TOPICS;",
        "SHOW QUERIES;",
        "SHOW QUERIES EXTENDED;",
        "DESCRIBE STREAMS;",
    ):
        seen = [json.dumps(user.sql(url, listing).json).lower() for user in (alice, admin)]
        assert [("shop-copy" in text, "payroll" in text) for text in seen] == [(True, False), (True, True)], listing
    assert "PAYROLL" not in alice.sql(url, "SELECT * FROM unknown;").text
    assert alice.sql(url, "DESCRIBE payroll;").status == 400
    (hidden,) = [
        query["id"] for query in admin.sql(url, "SHOW QUERIES;").json[0]["queries"] if "SALARIES" in query["id"]
    ]
    for verb in ("EXPLAIN", "PAUSE", "TERMINATE"):
        assert "unknown query" in alice.sql(url, f"{verb} {hidden};").text
    assert platform.user("auditor").sql(url, f"PAUSE {hidden};").status == 403
    assert admin.sql(url, "SHOW CONNECTORS;").json[0]["connectors"] == []
    assert alice.sql(url, "DROP STREAM copied;").json


def test_a_lookup_tells_how_many_records_are_missing_but_quotes_no_source(platform: Platform) -> None:
    url, admin = platform.urls["sql"], platform.user("admin")
    assert admin.sql(
        url,
        """CREATE STREAM bonuses (team STRING, amount INT)
          WITH (KAFKA_TOPIC='bonuses', VALUE_FORMAT='JSON', PARTITIONS=1);
        INSERT INTO bonuses VALUES (NULL, 1);
        CREATE TABLE teams WITH (KAFKA_TOPIC='shop-teams') AS SELECT team, COUNT(*) FROM bonuses GROUP BY team;""",
    ).json

    def look_up(user: User) -> str:
        return user.ask(url, "/query-stream?warnings=true", {"sql": "SELECT * FROM teams WHERE team = 'a';"}).text

    wait_until(lambda: "bonuses-0, offset 0" in look_up(admin), seconds=60, what="the skipped record")
    seen = look_up(platform.user("bob"))
    assert ("1 record was skipped (null key: 1)" in seen, "bonuses" in seen) == (True, False)
    assert admin.sql(url, "DROP TABLE teams; DROP STREAM bonuses;").json


def test_the_other_routes_of_sql_are_checked(platform: Platform) -> None:
    url, alice, admin = platform.urls["sql"], platform.user("alice"), platform.user("admin")
    lookup = "SELECT * FROM salaries WHERE id = 1;"
    wait_until(lambda: "987654" in admin.sql(url, lookup).text, seconds=120, what="the table", pause=0.2)
    for user, status in ((alice, 400), (platform.user("auditor"), 403)):
        assert user.sql(url, lookup).status == status  # The server has the plan of this text.
        assert user.ask(url, "/inserts-stream", b'{"target": "payroll"}\n{"id": 1, "salary": 1}\n').status == status
    assert alice.ask(url, "/ksql/terminate", {}).status == 403
    assert alice.ask(url, "/status").status == 403


def test_subjects_have_the_acls_of_their_topics(platform: Platform) -> None:
    url, (admin, alice, bob) = platform.urls["registry"], map(platform.user, ("admin", "alice", "bob"))
    hidden = admin.ask(url, "/subjects/payroll-value/versions/1").json
    number = alice.ask(url, "/subjects/shop-carts-value/versions", SCHEMA).json["id"]
    assert bob.ask(url, f"/schemas/ids/{number}").status == 200
    assert bob.ask(url, "/subjects/shop-carts-value/versions", SCHEMA).status == 403
    assert alice.ask(url, "/subjects/shop-carts-value", method="DELETE").status == 403
    assert alice.ask(url, "/config", {"compatibility": "NONE"}, method="PUT").status == 403
    for name, needs in (("payroll", "Describe"), ("shop-carts", "AlterConfigs")):
        refusal = alice.ask(url, f"/config/{name}-value", {"compatibility": "NONE"}, method="PUT")
        assert (refusal.status, f"needs {needs} on Topic:{name}" in refusal.text) == (403, True)
    assert admin.ask(url, "/config/shop-alias-value", {"alias": "payroll-value"}, method="PUT").json
    for path in (
        *("/subjects/payroll-value/versions/1", "/contexts/./subjects/payroll-value/versions", "/config/payroll-value"),
        *("/subjects/shop-alias-value/versions/1", f"/schemas/ids/{hidden['id']}", f"/schemas/guids/{hidden['guid']}"),
    ):
        assert alice.ask(url, path).status == 403, path
    referring = SCHEMA | {"references": [{"name": "p", "subject": "payroll-value", "version": 1}]}
    assert alice.ask(url, "/subjects/shop-referring-value/versions", referring).status == 403
    for path in ("/subjects", "/schemas"):
        listed = json.dumps(bob.ask(url, path).json)
        assert ("shop-carts" in listed, "payroll" in listed) == (True, False)
    assert bob.ask(url, f"/schemas/ids/{hidden['id']}/subjects").json == []


def test_only_administrators_use_connectors(platform: Platform) -> None:
    url, alice = platform.urls["connect"], platform.user("alice")
    connector = {"name": "copy", "config": {"connector.class": "FileStreamSink", "topics": "payroll"}}
    assert alice.ask(url, "/connectors", connector).status == 403
    assert alice.ask(url, "/admin/loggers/root", {"level": "DEBUG"}, method="PUT").status == 403
    # Read on that topic would reveal the passwords of connectors.
    for user, needs in ((alice, "Describe"), (platform.user("bob"), "DescribeConfigs")):
        refusal = user.ask(url, "/connectors")
        assert (refusal.status, f"needs {needs} on Topic:connect-configs" in refusal.text) == (403, True)
    assert platform.user("prometheus").ask(url, "/connectors").json == []
    assert platform.user("admin").ask(url, "/connectors").json == []


def test_the_console_acts_as_its_user(platform: Platform) -> None:
    url, admin, bob = platform.urls["console"], platform.user("admin"), platform.user("bob")
    assert User(platform.ca_file).ask(url, "/").status == 401
    for path in ("/api/v1/topics", "/api/v1/registry/subjects"):
        seen = [json.dumps(user.ask(url, path).json) for user in (admin, bob)]
        assert [("shop-orders" in text, "payroll" in text) for text in seen] == [(True, True), (True, False)]
    assert "987654" in admin.ask(url, "/api/v1/topics/payroll/records").text
    assert "AMOUNT" in bob.ask(url, "/api/v1/topics/shop-orders/records").text
    assert bob.ask(url, "/api/v1/topics/payroll/records").status == 403
    assert bob.ask(url, "/api/v1/connect/connectors").status == 403
    assert bob.ask(url, "/api/v1/sql/statements", {"sql": "INSERT INTO orders VALUES (3, 3);"}).status == 403


def test_the_history_of_a_key_needs_read_permission(platform: Platform) -> None:
    async def create() -> None:
        async with Admin.from_config(platform.client("admin")) as admin:
            await create_acls(admin, on_topics("bob", "pensions", Operation.DESCRIBE))
            await admin.create_topic("pensions", config={"ottla.key.index": "true"})

    asyncio.run(create())
    url = platform.urls["console"]
    path = "/api/v1/topics/pensions/records"
    platform.user("admin").ask(url, path, {"records": [{"key": "ann", "value": "987654"}]})
    assert "987654" in platform.user("admin").ask(url, f"{path}?key=ann").text
    assert platform.user("bob").ask(url, f"{path}?key=ann").status == 403


def test_a_browser_logs_in_for_pages_and_websockets(platform: Platform) -> None:
    from harness.browser import console_page  # It skips the test without Playwright.

    login = {"username": "bob", "password": PASSWORDS["bob"]}
    with console_page(platform.urls["console"], http_credentials=login, ignore_https_errors=True) as tab:
        tab.open("topics")
        tab.shows("shop-orders")
        assert not tab.row("payroll").count()
        tab.open("sql")
        editor = tab.page.get_by_role("textbox", name="SQL")
        editor.fill("SELECT amount * 1001 AS scaled FROM orders;")
        editor.press("Control+Enter")
        tab.shows("5005")
        editor.press("Control+a")
        editor.press("Backspace")
        editor.fill("DEFINE n = '3'; INSERT INTO orders VALUES (${n}, ${n});")
        editor.press("Control+Enter")
        tab.shows("User:bob")


def test_standard_sql_has_the_permissions_of_the_user(platform: Platform) -> None:
    pytest.importorskip("duckdb")
    from harness.browser import chromium, console_tab, expect

    # The topics have Avro records, so an answer also needs the user's login at the registry.
    cases = [
        ("bob", 'SELECT amount * 1001 FROM "shop-orders" ORDER BY 1 DESC', "5005"),
        ("bob", "SELECT salary FROM public.payroll", "this user can see no topic of that name"),
        ("auditor", "SELECT salary FROM public.payroll", "TOPIC_AUTHORIZATION_FAILED"),
        ("auditor", "SELECT salary::TEXT FROM payroll", "TOPIC_AUTHORIZATION_FAILED"),
        ("admin", "SELECT salary FROM public.payroll", "987654"),
    ]
    with chromium() as browser:
        for name, statement, expected in cases:
            login = {"username": name, "password": PASSWORDS[name]}
            with console_tab(
                browser, platform.urls["console"], http_credentials=login, ignore_https_errors=True
            ) as tab:
                tab.open("sql")
                tab.page.get_by_role("textbox", name="SQL").fill(statement)
                tab.act("sql.run")
                expect(tab.page.locator("main")).to_contain_text(expected, timeout=120_000)


def test_health_checks_cover_what_the_user_may_see(platform: Platform) -> None:
    def of_console(name: str) -> dict[str, str]:
        checks = platform.user(name).ask(platform.urls["console"], "/api/v1/health?deep=true").json["checks"]
        return {row["check"]: row["finding"] for row in checks}

    # A health check leaves out a service that nothing has used yet.
    assert platform.user("admin").ask(platform.urls["connect"], "/connectors").status == 200
    refused = of_console("alice")
    assert re.match("not checked: the Connect worker at .* refuses the request", refused["connectors"])
    assert refused["queries"] == "not checked: the queries whose topics the user may not describe"
    assert "SALARIES" not in str(refused)
    permitted = of_console("admin")
    assert "not checked" not in permitted["queries"]
    assert permitted["schema registry"].endswith(" responds")

    def is_found_by_the_command() -> bool:
        options = [f"-X{key}={value}" for key, value in platform.client("admin").items()]
        done = subprocess.run(
            [*ottla_command(), "cluster", "health", *options], capture_output=True, timeout=90, check=False
        )
        return all(re.search(rb"ok +%s: " % check, done.stdout) for check in (b"connectors", b"queries"))

    wait_until(is_found_by_the_command, seconds=60, what="both services")


def test_only_the_console_can_scrape_the_node(platform: Platform) -> None:
    metrics = platform.user("prometheus").ask(platform.urls["console"], "/metrics").text
    (url,) = re.findall(r'ottla_node_up\{url="(http://127.0.0.1:\d+/metrics)"\} 1', metrics)
    assert User(platform.ca_file).ask(url, "").status == 401


@pytest.mark.parametrize("command", [("schema", "list"), ("connect", "list"), ("sql", "-e", "SHOW STREAMS;")])
def test_commands_use_the_credentials_of_the_client(platform: Platform, command: tuple[str, ...]) -> None:
    urls = {"schema.registry.url": "registry", "ottla.connect.url": "connect", "ottla.sql.url": "sql"}
    settings = platform.client("admin") | {key: platform.urls[name] for key, name in urls.items()}
    file = platform.directory / "client.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    arguments = [*ottla_command(), *command, "--command-config", str(file)]
    done = subprocess.run(arguments, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, "payroll" in done.stdout) == (0, command[0] != "connect"), done.stderr


def test_no_response_and_no_command_line_has_a_password(platform: Platform) -> None:
    admin, console = platform.user("admin"), platform.urls["console"]
    brokers = admin.ask(console, "/api/v1/brokers/1/config").json
    texts = [json.dumps(brokers), admin.sql(platform.urls["sql"], "SHOW PROPERTIES;").text]
    services = children(platform.pid)[0]
    wait_until(lambda: bool(children(services)), seconds=60, what="the worker of the persistent query")
    for pid in (platform.pid, services, *children(services)):
        with suppress(FileNotFoundError, ProcessLookupError):  # An idle worker exits.
            texts.append(Path(f"/proc/{pid}/cmdline").read_text())
    assert not [text for text in texts if SECRET in text]
