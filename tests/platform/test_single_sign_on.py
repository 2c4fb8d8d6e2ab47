"""Single sign-on in Chromium, with npm's `oidc-provider` and the cluster that single-sign-on.md sets up."""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from docs.test_pages import DOCS, blocks, environment, run_shell
from harness.browser import WAIT_MS, ConsolePage, chromium, expect
from harness.clusters import ottla_command
from harness.credentials import Authority
from harness.http_stub import Reply, Request, Stub, http_stub
from harness.kubernetes.chart import pod_of, render, secret
from harness.kubernetes.pods import ADDRESSES, ADMIN, Host
from harness.oidc import DEFAULTS, OidcProvider, oidc_provider
from harness.processes import end, first_line, free_port, spawn, wait_until
from harness.secured_services import SCHEMA, User
from harness.services import serving
from ottla.runtime.http_client import Endpoint, HttpClient

pytest.importorskip("authlib")

PLACE = "topics/orders?tab=config"
STREAM_UNTIL_LOGOUT = """new Promise((resolve, reject) => {
  const key = localStorage["ottla.browser-key"];
  localStorage.removeItem("ottla.logged-in:/");
  const socket = new WebSocket(`api/v1/sql/script?browser_key=${key}`);
  socket.onopen = () => socket.send(JSON.stringify({ sql: "PRINT orders FROM BEGINNING;" }));
  socket.onclose = () => reject(new Error("closed before its first record"));
  socket.onmessage = ({ data }) => {
    if (!data.includes("tea")) return;
    socket.onclose = () => resolve();
    fetch("api/v1/session", { method: "DELETE", headers: { "Ottla-Browser-Key": key } });
  };
})"""


@dataclass
class Site:
    directory: Path
    provider: OidcProvider
    urls: dict[str, str]
    proxy: Stub
    """The provider accepts a console at its path `/kafka/`."""
    browser: Any

    def run(self, script: str) -> str:
        return run_shell(script, self.directory, environment(self.directory, {"bootstrap": ""}))

    @property
    def password(self) -> str:
        return (self.directory / ".ottla/admin.password").read_text().strip()

    @property
    def admin(self) -> User:
        return User.with_password(str(self.directory / ".ottla/ca.pem"), "admin", self.password)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    directory, port = tmp_path_factory.mktemp("sso"), free_port()
    variables = environment(directory, {"bootstrap": ""})
    with ExitStack() as stack:
        proxy = stack.enter_context(http_stub(Reply(502)))
        # Under this name the proxy is another site than the provider.
        proxy.url = proxy.url.replace("127.0.0.1", "localhost")
        provider = stack.enter_context(oidc_provider(directory, f"https://127.0.0.1:{port}/", f"{proxy.url}/kafka/"))
        site = Site(directory, provider, {}, proxy, stack.enter_context(chromium()))
        page = (DOCS / "security/single-sign-on.md").read_text(encoding="utf-8")
        for block in blocks(page.replace("https://login.example.org", provider.issuer)):
            if block.title:
                (directory / block.title).write_text(block.content)
            elif block.content.startswith("ottla start "):
                options = ("--port", "0", "--services", f"registry:0,connect:0,sql:0,console:{port}")
                command = [*ottla_command(), *shlex.split(block.content)[1:], *options]
                process = spawn(command, stderr=directory / "log", env=variables, cwd=directory)
                stack.callback(end, process)
                lines = [first_line(process, seconds=60).removeprefix("ready ") for _ in range(5)]
                assert all(lines), (directory / "log").read_text()
                site.urls.update(line.split("=") for line in lines)
            elif block.language == "bash":
                site.run(block.content)
        yield site
        log = (directory / "log").read_text()
        assert [secret for secret in ("console-secret", "Traceback", *provider.tokens()) if secret in log] == []


@pytest.fixture
def site(running: Site) -> Site:
    running.provider.change(**DEFAULTS)
    return running


@contextmanager
def opened(site: Site, url: str = "", **options: Any) -> Iterator[ConsolePage]:
    """Open the console in a new profile. A script error fails, and so does a token in a URL or in the storage."""
    with site.browser.new_context(ignore_https_errors=True, reduced_motion="reduce", **options) as context:
        context.set_default_timeout(WAIT_MS)
        page, errors, urls = context.new_page(), [], []
        page.on("pageerror", errors.append)
        page.on("request", lambda request: urls.append(request.url))
        yield ConsolePage(page, url or site.urls["console"])
        visible = f"{urls} {context.storage_state()}"
    assert (errors, [token for token in site.provider.tokens() if token in visible]) == ([], [])


def sign_in(tab: ConsolePage, user: str, place: str = PLACE) -> None:
    tab.open(place)
    tab.act("session.log-in")
    tab.page.locator("[name=user]").fill(user)
    tab.page.get_by_role("button", name="Sign in").click()


def account(tab: ConsolePage) -> Any:
    return tab.page.get_by_role("region", name="Logged in as")


def run_sql(tab: ConsolePage, script: str) -> None:
    tab.open("topics")
    tab.open("sql")
    tab.page.get_by_role("textbox", name="SQL").fill(script)
    tab.act("sql.run")


def wait_for(tab: ConsolePage, provider: OidcProvider, event: str, more: int) -> None:
    wanted = provider.count(event) + more
    while provider.count(event) < wanted:
        tab.page.wait_for_timeout(100)


def test_a_user_logs_in_has_its_own_permissions_and_logs_out(site: Site) -> None:
    pytest.importorskip("duckdb")
    for topic in ("orders-new", "salaries-new"):
        assert site.admin.ask(site.urls["registry"], f"/subjects/{topic}-value/versions", SCHEMA).status == 200
    with opened(site) as tab:
        sign_in(tab, "alice")
        expect(account(tab)).to_contain_text("ALICE of ExampleUser:alice")
        assert tab.page.url == f"{tab.url}/#/{PLACE}"
        (cookie,) = [cookie for cookie in tab.page.context.cookies() if cookie["name"].startswith("ottla")]
        assert (cookie["httpOnly"], cookie["secure"], cookie["sameSite"]) == (True, True, "Strict")
        for page in ("topics", "schemas"):
            tab.open(page)
            tab.shows("orders-new" if page == "schemas" else "orders")
            expect(tab.page.locator("main")).not_to_contain_text("salaries")
        tab.open("connectors")
        tab.shows("User:alice")
        run_sql(tab, "SELECT _value FROM public.orders")
        expect(tab.page.locator(".workbench td:has(.cell)")).to_have_text(["tea"])
        run_sql(tab, "PRINT salaries FROM BEGINNING;")
        tab.shows("needs Read")

        tab.open("topics/orders")
        link = tab.page.locator("a[download]").first.get_attribute("href")
        assert "tea" in tab.page.evaluate("link => fetch(link).then(response => response.text())", link)

        tab.act("session.log-out")
        tab.page.get_by_role("button", name="Sign out").click()
        tab.page.locator(".login").wait_for()
        assert site.provider.count("revocation") > 0
        sign_in(tab, "bob")
        expect(account(tab)).to_contain_text("User:bob")


def test_an_open_page_outlives_its_tokens_and_its_session(site: Site) -> None:
    site.provider.change(seconds=2)
    with opened(site) as tab:
        sign_in(tab, "alice", "topics?q=ord")
        tab.shows("orders")
        logins = site.provider.count("authorization_code")
        wait_for(tab, site.provider, "refresh_token", 2)
        assert site.provider.count("authorization_code") == logins
        site.provider.change(refusesRefresh=True)
        wait_for(tab, site.provider, "authorization_code", 1)
        expect(account(tab)).to_contain_text("User:alice")
        assert tab.page.url == f"{tab.url}/#/topics?q=ord"


def test_a_server_on_another_port_cannot_use_the_cookie_that_it_gets(site: Site) -> None:
    with opened(site) as tab:
        sign_in(tab, "alice")
        account(tab).wait_for()
        (cookie,) = [cookie for cookie in tab.page.context.cookies() if cookie["name"].startswith("ottla")]
        http = HttpClient(Endpoint(tab.url), connect_seconds=60, read_seconds=60, tls=lambda: site.admin.context)
        own_key = tab.page.evaluate("localStorage['ottla.browser-key']")
        headers = {"Cookie": f"{cookie['name']}={cookie['value']}"}
        statuses = [
            http.request("GET", "/api/v1/topics", headers=headers | {"Ottla-Browser-Key": key}).status
            for key in ("", "0" * 64, own_key)
        ]
        assert statuses == [401, 401, 200]


def test_a_login_that_cannot_work_shows_its_cause(site: Site) -> None:
    with opened(site) as tab:
        site.provider.change(format="opaque")
        sign_in(tab, "admin")
        tab.shows("the access token, which is opaque")
        for options, cause in (
            ({"audience": "shop"}, "its audience is 'shop', not one of kafka"),
            ({"isDown": True}, f"the identity provider at {site.provider.issuer}"),
            ({}, "its user 'admin' is reserved"),
        ):
            site.provider.change(**DEFAULTS | options)
            tab.act("session.log-in")
            tab.shows(cause)
        assert tab.page.url == f"{tab.url}/#/{PLACE}"


def test_a_browser_that_loses_its_cookie_does_not_log_in_forever(site: Site) -> None:
    with opened(site) as tab:
        tab.page.clock.set_fixed_time(0x7000_0000)
        sign_in(tab, "alice")
        account(tab).wait_for()
        tab.page.context.clear_cookies(name=re.compile("^ottla"))
        wait_for(tab, site.provider, "authorization_code", 1)
        account(tab).wait_for()
        tab.page.context.clear_cookies(name=re.compile("^ottla"))
        tab.shows("Allow cookies for this site")


def test_the_administrator_logs_in_with_a_password(site: Site) -> None:
    with opened(site, http_credentials={"username": "admin", "password": site.password}) as tab:
        tab.open("topics")
        tab.page.get_by_role("link", name="Log in with a password").click()
        expect(account(tab)).to_have_text("adminUser:admin")
        tab.shows("salaries")
        run_sql(tab, "PRINT salaries FROM BEGINNING LIMIT 1;")
        tab.shows("raise")


def test_a_standalone_console_behind_a_proxy_with_a_path(site: Site) -> None:
    home = site.directory / ".ottla"
    settings = {
        "services.authentication": "bearer",
        "console.oidc.issuer.url": site.provider.issuer,
        "console.oidc.client.id": "ottla",
        "console.oidc.client.secret": "console-secret",
        "console.oidc.parameters": "resource=urn:kafka",
        "console.oidc.redirect.uri": f"{site.proxy.url}/kafka/",
    }
    options = [f"-cottla.{key}={value}" for key, value in settings.items()]
    with serving(
        "console", site.urls["bootstrap"], site.directory, f"--config={home}/admin.properties", *options
    ) as own:
        backend = HttpClient(Endpoint(own.url), connect_seconds=60, read_seconds=60)
        bodies = []

        def forward(request: Request) -> Reply:
            target = request.target.removeprefix("/kafka")
            response = backend.request(request.method, target, request.body or None, dict(request.headers))
            bodies.append(response.body.decode())
            headers = {name: value for name, value in response.headers.items() if name != "content-length"}
            return Reply(response.status, response.body, headers)

        site.proxy.default = forward
        with opened(site, f"{site.proxy.url}/kafka") as tab:
            sign_in(tab, "alice", "topics")
            tab.shows("orders")
            assert tab.page.url == f"{site.proxy.url}/kafka/#/topics"
            tab.act("session.log-out")
            tab.page.get_by_role("button", name="Sign out").click()
            expect(tab.page.locator(".login")).to_have_text("OttlaLog in with single sign-on")
        assert [token for token in site.provider.tokens() if token in "".join(bodies)] == []


@pytest.mark.soak
def test_a_push_query_outlives_its_token_and_ends_with_its_session(site: Site) -> None:
    site.run("ottla topic create orders-live")
    site.provider.change(seconds=5)
    with opened(site) as tab:
        sign_in(tab, "alice")
        account(tab).wait_for()
        run_sql(tab, "PRINT 'orders-live' FROM BEGINNING;")
        # The token's lifetime, the broker's allowance for clocks, a service's login, and its check of a stream.
        until = time.monotonic() + 5 + 30 + 30 + 15
        while time.monotonic() < until:
            tab.page.wait_for_timeout(1000)
        site.run("echo still-running | ottla produce orders-live")
        tab.shows("still-running")
        tab.page.evaluate(STREAM_UNTIL_LOGOUT)


@pytest.mark.soak
def test_a_statement_of_standard_sql_outlives_its_token(site: Site) -> None:
    site.provider.change(seconds=5)
    with opened(site) as tab:
        sign_in(tab, "alice")
        account(tab).wait_for()
        run_sql(tab, "SELECT _value FROM public.orders WHERE (SELECT sleep_ms(40000)) IS NULL")
        expect(tab.page.locator(".workbench td:has(.cell)")).to_have_text(["tea"], timeout=2 * WAIT_MS)


@pytest.mark.soak
def test_the_charts_values_for_single_sign_on_work_on_three_pods(site: Site, tmp_path: Path) -> None:
    yaml = pytest.importorskip("yaml")
    with ExitStack() as stack:
        host = Host(tmp_path, stack)
        url = f"https://127.0.0.1:{host.ports[8080]}"
        provider = stack.enter_context(oidc_provider(tmp_path, f"{url}/"))
        port = int(provider.issuer.rpartition(":")[2])
        host.ports[port] = port
        page = (DOCS / "operate/kubernetes.md").read_text(encoding="utf-8")
        page = page.replace("https://login.example.org", provider.issuer)
        page = page.replace("https://kafka.example.org", "https://127.0.0.1:8080")
        files = {block.title: block.content for block in blocks(page)}
        objects = render(yaml.safe_load(files["values.yaml"]) | yaml.safe_load(files["sso-values.yaml"]))
        authority = Authority(tmp_path / "authority")
        store = Path(authority.issue("node", names=",".join(f"IP:{address}" for address in ADDRESSES))).read_text()
        certificate = Path(authority.file("ca.pem")).read_text()
        objects["Secret", "ottla-tls"] = secret({"tls-combined.pem": store, "ca.crt": certificate})
        objects["Secret", "ottla-passwords"] = secret({"admin-password": "tea-leaf", "node-password": "coffee-bean"})
        objects["Secret", "ottla-oidc"] = secret({"client-secret": "console-secret"})
        pods = [host.start(pod_of(objects, index), objects) for index in range(3)]
        wait_until(lambda: all(pod.passes("readiness") for pod in pods), seconds=120, what="pods are ready", pause=0.5)
        for topic in ("orders", "salaries"):
            pods[0].run("ottla", "topic", "create", topic, *ADMIN)
        pods[0].run("ottla", "acl", "allow", "alice", "read", "topic:orders", *ADMIN)

        with opened(replace(site, provider=provider), url) as tab:
            sign_in(tab, "alice", "topics")
            expect(account(tab)).to_contain_text("User:alice")
            tab.shows("orders")
            expect(tab.page.locator("main")).not_to_contain_text("salaries")
        for pod in pods:
            pod.process.terminate()
