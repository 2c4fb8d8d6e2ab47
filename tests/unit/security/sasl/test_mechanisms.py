"""The server's side of PLAIN, SCRAM and OAUTHBEARER: the RFCs' examples, forged messages, and random ones."""

import base64
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.credentials import unsigned_token
from harness.fuzzing import bounded, reset_memory_baseline
from ottla.security.identity import AuthenticationFailed, Identity
from ottla.security.sasl.bearer import BearerExchange, ClaimRules, read_token
from ottla.security.sasl.exchange import Exchange
from ottla.security.sasl.new_credentials import parse_credentials
from ottla.security.sasl.plain import PlainExchange, PlainUsers
from ottla.security.sasl.scram import ScramExchange, ScramMechanism, ScramUser, StoredCredential

# RFC 7677, section 3.
SERVER_NONCE = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
FIRST = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO"
FINAL = f"c=biws,r=rOprNGfwEbeRWgbNEkqO{SERVER_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=".encode()
CREDENTIAL = StoredCredential.of_password(
    ScramMechanism.SHA_256, "pencil", base64.b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
)
RULES = ClaimRules(issuer="idp", audiences=("kafka", "all"), clock_skew_ms=30_000)
CLAIMS = {"sub": "alice", "iss": "idp", "aud": "kafka", "iat": 0, "exp": 200}
BEARER = f"n,,\x01auth=Bearer {unsigned_token(**CLAIMS)}\x01trace=1\x01\x01".encode()
NOW_MS = 100_000


def plain() -> Exchange:
    return PlainExchange(PlainUsers({"user_alice": "secret", "username": "node", "password": "own"}))


def scram(nonce: str = SERVER_NONCE) -> Exchange:
    def find_user(_mechanism: ScramMechanism, name: str, _is_token: bool) -> ScramUser | str:
        return ScramUser(CREDENTIAL, Identity("User:user")) if name == "user" else "unknown"

    return ScramExchange(ScramMechanism.SHA_256, find_user, nonce=nonce, secret=b"secret")


def bearer() -> Exchange:
    return BearerExchange(lambda token, now_ms: RULES.identity_of(read_token(token)[1], now_ms))


def play(exchange: Exchange, *messages: bytes) -> list[bytes]:
    return [exchange.step(message, NOW_MS) for message in messages]


@pytest.mark.parametrize(
    ("message", "error"),
    [
        (b"alice\0secret", "expected 3 tokens, got 2"),
        (b"\0alice\0secret\0", "expected 3 tokens, got 4"),
        (b"\0\0secret", "username not specified"),
        (b"\0alice\0", "password not specified"),
        (b"\0alice\0secre", "Invalid username or password"),
        (b"\0node\0own", "Invalid username or password"),
        (b"admin\0alice\0secret", "authorization id that is different from username"),
        (b"\0alice\0\xff", "not valid UTF-8"),
    ],
)
def test_plain_rejects(message: bytes, error: str) -> None:
    exchange = plain()
    with pytest.raises(AuthenticationFailed, match=error):
        play(exchange, message)
    assert exchange.identity is None


def test_scram_follows_the_example_of_the_rfc() -> None:
    exchange = scram()
    assert play(exchange, FIRST, FINAL) == [
        f"r=rOprNGfwEbeRWgbNEkqO{SERVER_NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096".encode(),
        b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ]
    assert exchange.identity == Identity("User:user")


@pytest.mark.parametrize(
    ("first", "final", "cause"),
    [
        (FIRST.replace(b"n,,", b"y,,"), FINAL, "channel binding"),
        (FIRST.replace(b"n,,", b"n,a=admin,"), FINAL, "authorization id"),
        (FIRST.replace(b"n,,", b"n,a=user,"), FINAL, "final message is malformed"),
        (FIRST.replace(b"user", b"other"), FINAL, "unknown"),
        (FIRST.replace(b"user", b""), FINAL, "first message is malformed"),
        (FIRST, FINAL.replace(b"p=d", b"p=e"), "wrong password"),
        (FIRST, FINAL.replace(b"p=dHzb", b"p="), "proof is malformed"),
        (FIRST, FINAL.replace(b"r=r", b"r=x"), "nonce"),
    ],
)
def test_scram_rejects_with_one_message_for_the_client(first: bytes, final: bytes, cause: str) -> None:
    with pytest.raises(
        AuthenticationFailed, match=r"invalid credentials with SASL mechanism SCRAM-SHA-256$"
    ) as failure:
        play(scram(), first, final)
    assert cause in failure.value.cause


def test_scram_rejects_a_replay() -> None:
    with pytest.raises(AuthenticationFailed):
        play(scram("another"), FIRST, FINAL)


def test_scram_gives_each_unknown_user_a_constant_salt() -> None:
    first, again, other = (play(scram(), FIRST.replace(b"user", name)) for name in (b"a", b"a", b"b"))
    assert first == again != other


@pytest.mark.parametrize(
    ("changes", "expires_ms"), [({}, 200_000), ({"aud": ["x", "all"], "exp": 200.5}, 200_500), ({"exp": 71}, 101_000)]
)
def test_valid_claims(changes: dict[str, Any], expires_ms: int) -> None:
    assert RULES.identity_of(CLAIMS | changes, NOW_MS) == Identity("User:alice", expires_ms=expires_ms)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"exp": 70}, "expired 30 s ago"),
        *(({"exp": value}, "exp claim is missing or not a time") for value in (None, "200", True, 1e300)),
        *(({name: 131}, f"{name} claim is in the future") for name in ("nbf", "iat")),
        *(({"iss": value}, "its issuer is") for value in (None, "idp2", ["idp"])),
        *(({"aud": value}, "its audience is") for value in (None, "kafka2", [], {"kafka": 1})),
        *(({"sub": value}, "no sub claim") for value in (None, " ", 7)),
    ],
)
def test_invalid_claims(changes: dict[str, Any], cause: str) -> None:
    exchange = bearer()
    message = f"n,,\x01auth=bearer {unsigned_token(**CLAIMS | changes)}\x01\x01".encode()
    assert play(exchange, message) == [b'{"status":"invalid_token"}']
    with pytest.raises(AuthenticationFailed, match="invalid_token") as failure:
        play(exchange, BEARER)
    assert cause in failure.value.cause
    assert exchange.identity is None


def test_a_bearer_cannot_ask_for_another_user() -> None:
    assert play(bearer(), BEARER.replace(b"n,,", b"n,a=alice,")) == [b""]
    with pytest.raises(AuthenticationFailed, match="authorization id"):
        play(bearer(), BEARER.replace(b"n,,", b"n,a=admin,"))


EXCHANGES = [(plain, [b"\0alice\0secret"]), (scram, [FIRST, FINAL]), (bearer, [BEARER])]
PIECES = st.sampled_from(
    [b"\0", b"\x01", b",", b"=", b".", b"=2C", b",p=", b",a=b", b"a=b\x01", b"W1tb", b"\xff", b" "]
)


@pytest.mark.parametrize(("begin", "valid"), EXCHANGES)
@settings(max_examples=150)
@given(data=st.data())
def test_damaged_messages_fail_cleanly_quickly_and_for_no_other_user(
    begin: Callable[[], Exchange], valid: list[bytes], data: st.DataObject
) -> None:
    messages, index = list(valid), data.draw(st.integers(0, len(valid) - 1))
    start = data.draw(st.integers(0, len(valid[index])))
    inserted = data.draw(PIECES | st.binary(max_size=4)) * data.draw(st.sampled_from([0, 1, 2, 16_000]))
    messages[index] = valid[index][:start] + inserted + valid[index][start + data.draw(st.integers(0, 8)) :]

    def attempt(begin: Callable[[], Exchange]) -> None:
        exchange = begin()
        with contextlib.suppress(AuthenticationFailed):
            play(exchange, *messages)
        # Signatures are not this layer's, so a damaged token may name another user.
        assert begin is bearer or exchange.identity in (None, Identity("User:alice"), Identity("User:user"))

    reset_memory_baseline()
    bounded(partial(attempt, begin), len(messages[index]))


def test_the_first_users_of_a_cluster() -> None:
    text = 'SCRAM-SHA-256=[name=a,password="x,]y"], '
    text += "SCRAM-SHA-512=[name=b,iterations=8192,salt=c2FsdA==,saltedpassword=eA==]"
    first, second = parse_credentials(text, bytes)
    assert first == ("a", 1, 4096, bytes(24), ScramMechanism.SHA_256.salted_password("x,]y", bytes(24), 4096))
    assert second == ("b", 2, 8192, b"salt", b"x")


@pytest.mark.parametrize(
    "text",
    [
        "SCRAM-SHA-1=[name=a,password=hunter2]",
        "SCRAM-SHA-256=[name=a,password=hunter2,hunter2]",
        "SCRAM-SHA-256=[password=hunter2]",
        "SCRAM-SHA-256=[name=a,pasword=hunter2]",
        "SCRAM-SHA-256=[name=a,password=]",
        "SCRAM-SHA-256=[name=a,password=hunter2,iterations=10]",
        "SCRAM-SHA-256=[name=a,password=hunter2,salt=hunter2]",
    ],
)
def test_malformed_first_users(text: str) -> None:
    with pytest.raises(ValueError, match=r"^entry 1: ") as failure:
        parse_credentials(text, bytes)
    assert "hunter2" not in str(failure.value)
