"""The rules of the limit on wrong passwords."""

from itertools import count

import pytest

from ottla.services.security import failed_logins
from ottla.services.security.failed_logins import Attempt, FailedLogins, client_address
from ottla.services.security.settings import split_security
from ottla.settings.errors import SettingError

_ports = count()


def attempt(user: str, password: object, address: str = "home", connection: object = None) -> Attempt:
    digest = f"{user}:{password}".encode()
    return Attempt(address=address, connection=connection or next(_ports), user=user.encode(), password=digest)


def guess(logins: FailedLogins, user: str, times: int, now: float = 0.0) -> list[float]:
    """No outcome is recorded, as for requests that are all in progress."""
    return [logins.admit(attempt(user, f"{now} {number}"), now) for number in range(times)]


def log_in(logins: FailedLogins, login: Attempt, now: float = 0.0) -> None:
    assert logins.admit(login, now) == 0
    logins.record_accepted(login)


def test_ten_guesses_are_verified_within_five_minutes() -> None:
    logins = FailedLogins()
    assert guess(logins, "ann", 4) == [0] * 4
    assert guess(logins, "ann", 7, now=100) == [0] * 6 + [200]
    assert logins.admit(attempt("ann", "right"), 299) == 1
    assert guess(logins, "ann", 5, now=300) == [0] * 4 + [100]


def test_one_password_for_many_users_is_limited_too() -> None:
    logins = FailedLogins()
    assert [logins.admit(attempt(f"user{number}", "123456"), 0) for number in range(51)] == [0] * 50 + [300]


def test_guesses_do_not_affect_another_address_or_user() -> None:
    logins = FailedLogins()
    guess(logins, "ann", 5000)
    log_in(logins, attempt("ann", "right", "elsewhere"))
    log_in(logins, attempt("bob", "right"))


def test_a_repeated_password_and_an_outage_use_up_nothing() -> None:
    logins = FailedLogins()
    for number in range(100):
        assert logins.admit(attempt("ann", "outdated"), 0) == logins.admit(attempt("ann", number), 0) == 0
        logins.record_undecided(attempt("ann", number))


def test_a_user_stays_logged_in_beside_a_guesser_and_does_not_renew_its_limit() -> None:
    logins = FailedLogins()
    log_in(logins, attempt("ann", "right"))
    guess(logins, "ann", 500)
    log_in(logins, attempt("ann", "right"))
    assert logins.admit(attempt("ann", "another"), 0) == 300


def test_an_accepted_password_cannot_be_found_by_unlimited_guessing() -> None:
    logins = FailedLogins()
    for connection in ("browser", "proxy"):
        log_in(logins, attempt("ann", "right", connection=connection))
    guess(logins, "ann", 1010)
    logins.admit(attempt("ann", "wrong", connection="proxy"), 0)
    assert logins.admit(attempt("ann", "right"), 0) == 300
    assert logins.admit(attempt("ann", "right", connection="proxy"), 0) == 300
    log_in(logins, attempt("ann", "right", connection="browser"))
    guess(logins, "ann", 10, now=300)
    log_in(logins, attempt("ann", "right"), now=300)


def test_a_changed_password_no_longer_passes_the_limit() -> None:
    logins = FailedLogins()
    log_in(logins, attempt("ann", "old"))
    guess(logins, "ann", 10)
    logins.record_rejected(attempt("ann", "wrong"))
    assert logins.admit(attempt("ann", "old"), 0) == 0
    logins.record_rejected(attempt("ann", "old"))
    assert logins.admit(attempt("ann", "old"), 0) == 300


def test_the_memory_is_bounded_and_keeps_an_active_guesser(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_logins, "ADDRESSES_MAX", 5)
    monkeypatch.setattr(failed_logins, "ACCEPTED_MAX", 7)
    logins = FailedLogins()
    guess(logins, "ann", 10)
    for number in range(100):
        log_in(logins, attempt("bob", "right", f"address {number}"))
        assert logins.admit(attempt("ann", number), 0) == 300
    assert (len(logins._guesses), len(logins._accepted)) == (5, 7)


@pytest.mark.parametrize(
    ("peer", "forwarded_for", "client"),
    [
        ("192.0.2.1", ["192.0.2.9"], "192.0.2.1"),
        ("10.0.0.1", [], "10.0.0.1"),
        ("10.0.0.1", ["198.51.100.1, 192.0.2.9", "10.0.0.2"], "192.0.2.9"),
        ("::ffff:10.0.0.1", ["192.0.2.9:4711"], "192.0.2.9"),
        ("10.0.0.1", ["[2001:db8::1]:4711"], "2001:db8::/64"),
        ("10.0.0.1", ["192.0.2.9, unknown"], "10.0.0.1"),
        ("2001:db8:0:1:2:3:4:5", [], "2001:db8:0:1::/64"),
        ("", ["192.0.2.9"], ""),
    ],
)
def test_only_a_trusted_proxy_names_the_client(peer: str, forwarded_for: list[str], client: str) -> None:
    assert client_address(peer, forwarded_for, ["10.0.0.0/8"]) == client


@pytest.mark.parametrize(("methods", "proxies"), [("basic", "proxy.example"), ("bearer", "10.0.0.1")])
def test_proxies_that_would_have_no_effect_are_refused(methods: str, proxies: str) -> None:
    with pytest.raises(SettingError, match=r"ottla\.services\.trusted\.proxies"):
        split_security({"ottla.services.authentication": methods, "ottla.services.trusted.proxies": proxies})
