"""When a session refreshes its token, and when it ends."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from ottla.client import AuthenticationError
from ottla.console.sso import sessions
from ottla.console.sso.discovery import ProviderError, ProviderUnavailable
from ottla.console.sso.logins import PendingLogins
from ottla.console.sso.sessions import Session, Sessions, Tokens


class World:
    """A clock, and a provider whose tokens are numbered and last 100 s."""

    def __init__(self) -> None:
        self.now = 0.0
        self.refreshed: list[str] = []
        self.error: Exception | None = None
        self.asked, self.answers = threading.Event(), threading.Event()
        self.answers.set()

    def session(self, refresh: str | None = "r0", user: str = "ann") -> Session:
        tokens = Tokens(access="a0", refresh=refresh, issued_at=self.now, lifetime_seconds=100)
        return Session(tokens, self._refresh, name=user, principal=user, seconds_max=1000)

    def _refresh(self, token: str) -> Tokens:
        self.refreshed.append(token)
        self.asked.set()
        self.answers.wait()
        if self.error is not None:
            raise self.error
        number = len(self.refreshed)
        return Tokens(access=f"a{number}", refresh=f"r{number}", issued_at=self.now, lifetime_seconds=100)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    made = World()
    monkeypatch.setattr(sessions, "monotonic", lambda: made.now)
    return made


def test_a_token_is_refreshed_before_it_expires_until_the_session_is_too_old(world: World) -> None:
    session, seen = world.session(), []
    for world.now in (69, 70, 71, 500):
        seen.append((session.cached(), session.token()))
    assert seen == [("a0", "a0"), (None, "a1"), ("a1", "a1"), (None, "a2")]
    world.now = 1000
    with pytest.raises(AuthenticationError):
        session.token()
    assert world.refreshed == ["r0", "r1"]


def test_without_a_refresh_token_a_session_ends_with_its_token(world: World) -> None:
    session = world.session(refresh=None)
    world.now = 99
    assert session.token() == session.cached() == "a0"
    world.now = 100
    assert (session.has_ended, session.cached()) == (True, None)


def test_a_session_outlasts_an_outage_but_not_a_refusal(world: World) -> None:
    session = world.session()
    world.now, world.error = 80, ProviderUnavailable("it is down")
    assert [session.token() for _ in range(5)] == ["a0"] * 5
    world.now = 100
    with pytest.raises(ConnectionError, match="it is down"):
        session.token()
    world.now, world.error = 110, None
    assert (session.token(), world.refreshed) == ("a3", ["r0"] * 3)
    world.now, world.error = 180, ProviderError("invalid_grant")
    with pytest.raises(AuthenticationError):
        session.token()
    assert session.has_ended


def test_a_refresh_token_is_used_once_and_a_slow_refresh_delays_no_valid_token(world: World) -> None:
    session = world.session()
    world.now = 80
    world.answers.clear()
    with ThreadPoolExecutor(5) as threads:
        first = threads.submit(session.token)
        world.asked.wait()
        meanwhile = [session.token(), session.cached()]
        world.now = 100
        meanwhile.append(session.cached())
        others = [threads.submit(session.token) for _ in range(4)]
        world.answers.set()
    assert meanwhile == ["a0", "a0", None]
    assert ({future.result() for future in (first, *others)}, world.refreshed) == ({"a1"}, ["r0"])


def test_a_user_with_many_sessions_loses_only_its_own(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 4)
    store, made = Sessions(), {}
    for key in ("bob", "ann1", "ann2", "ann3", "ann4", "ann5"):
        world.now += 1
        store.find("ann1")
        made[key] = world.session(user=key[:3])
        store.add(key, made[key])
    assert [key for key, session in made.items() if session.has_ended] == ["ann2", "ann3"]
    world.now = 2000
    assert store.find("bob") is None
    store.add("eve", world.session())
    assert list(store._by_key) == ["eve"]


def test_a_login_is_found_only_for_its_browser_and_console_and_in_time() -> None:
    logins = PendingLogins(b"secret")
    login, other = logins.begin("key", "r1", 100), logins.begin("key", "r2", 100)
    assert len({login.nonce, login.verifier, login.state.rpartition(".")[2], other.nonce, other.verifier}) == 5
    assert logins.find("key", login.state, 1899) == login
    assert logins.find("key", login.state, 1900) is None
    assert logins.find("another key", login.state, 100) is None
    assert PendingLogins(b"another").find("key", login.state, 100) is None
    for state in ("", "é", "..", f"9{login.state}", login.state[:-1]):
        assert logins.find("key", state, 100) is None
