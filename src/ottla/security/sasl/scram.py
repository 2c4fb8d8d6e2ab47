"""SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802) as Kafka uses them: no channel binding, no SASLprep.

The keys and signatures are the same for clients and servers. The server gives an unknown user a salt too, and rejects
the proof, so the exchange does not tell which users exist.
"""

import base64
import hashlib
import hmac
import re
from collections.abc import Callable
from enum import IntEnum
from typing import Final, NamedTuple, Self

from ottla.security.identity import AuthenticationFailed, Identity
from ottla.security.sasl.exchange import decode_message

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
"""The most that a cluster stores."""
SALT_BYTES: Final = 24

_NAME: Final = r"(?:[^\0=,]|=2C|=3D)++"
_EXTENSIONS: Final = r"(?:,[A-Za-z]++=[^\0,]++)*"
_CLIENT_FIRST: Final = re.compile(
    rf"(?P<header>n,(?:a=(?P<authorization_id>{_NAME}))?,)"
    rf"(?P<bare>n=(?P<user>{_NAME}|),r=(?P<nonce>[!-+\--~]++)(?P<extensions>{_EXTENSIONS}))"
)
_CLIENT_FINAL: Final = re.compile(r"(?P<signed>c=(?P<binding>[^,]*+),r=(?P<nonce>[^,]++).*),p=(?P<proof>[^,]++)")


class ScramMechanism(IntEnum):
    """The mechanisms, with their numbers in the protocol."""

    SHA_256 = 1
    SHA_512 = 2

    @property
    def sasl_name(self) -> str:
        return f"SCRAM-{self.name.replace('_', '-')}"

    @property
    def hash_name(self) -> str:
        return self.name.replace("_", "").lower()

    def salted_password(self, password: str, salt: bytes, iterations: int) -> bytes:
        return hashlib.pbkdf2_hmac(self.hash_name, password.encode(), salt, iterations)

    def client_key(self, salted_password: bytes) -> bytes:
        return self.sign(salted_password, b"Client Key")

    def hash(self, data: bytes) -> bytes:
        return hashlib.new(self.hash_name, data).digest()

    def sign(self, key: bytes, message: bytes) -> bytes:
        return hmac.digest(key, message, self.hash_name)


SCRAM_MECHANISMS: Final = {mechanism.sasl_name: mechanism for mechanism in ScramMechanism}


class StoredCredential(NamedTuple):
    """The keys that a server keeps instead of a password."""

    salt: bytes
    iterations: int
    stored_key: bytes
    server_key: bytes

    @classmethod
    def of_salted(cls, mechanism: ScramMechanism, salted_password: bytes, salt: bytes, iterations: int) -> Self:
        stored_key = mechanism.hash(mechanism.client_key(salted_password))
        return cls(salt, iterations, stored_key, mechanism.sign(salted_password, b"Server Key"))

    @classmethod
    def of_password(
        cls, mechanism: ScramMechanism, password: str, salt: bytes, iterations: int = ITERATIONS_MIN
    ) -> Self:
        return cls.of_salted(mechanism, mechanism.salted_password(password, salt, iterations), salt, iterations)

    def __repr__(self) -> str:
        return f"StoredCredential(iterations={self.iterations}, ...)"


class ScramUser(NamedTuple):
    """A credential, and the identity that it proves."""

    credential: StoredCredential
    identity: Identity


FindUser = Callable[[ScramMechanism, str, bool], ScramUser | str]
"""Returns the user of a name, or for the log the reason why there is none. With True the name is the id of a
delegation token."""


def xor(left: bytes, right: bytes) -> bytes:
    """Combine a client's key with its signature to the proof, or the proof with the signature to the key."""
    return bytes(a ^ b for a, b in zip(left, right, strict=True))


class _Challenge(NamedTuple):
    """The state between the two messages of the client."""

    header: str
    nonces: tuple[str, str]
    transcript: str
    user: ScramUser | str


class ScramExchange:
    """Implements ``Exchange``."""

    def __init__(
        self, mechanism: ScramMechanism, find_user: FindUser, *, nonce: str, secret: bytes, name_required: bool = True
    ) -> None:
        """``nonce`` must be random. The salts of unknown users are derived from ``secret``.

        PostgreSQL's clients name the user before the exchange, and leave its name empty.
        """
        self._name_required = name_required
        self._mechanism = mechanism
        self._find_user = find_user
        self._nonce = nonce
        self._secret = secret
        self._challenge: _Challenge | None = None
        self.identity: Identity | None = None

    def step(self, message: bytes, now_ms: int) -> bytes:
        text = decode_message(message, self._mechanism.sasl_name)
        return self._first(text) if self._challenge is None else self._final(text, self._challenge, now_ms)

    def _first(self, text: str) -> bytes:
        first = _CLIENT_FIRST.fullmatch(text)
        if first is None or (self._name_required and not first["user"]):
            raise self._failed("the first message is malformed, or asks for channel binding")
        if first["authorization_id"] not in (None, first["user"]):
            raise self._failed("the authorization id is not the user name")
        name = first["user"].replace("=2C", ",").replace("=3D", "=")
        is_token = "tokenauth=true" in first["extensions"].lower().split(",")
        user = self._find_user(self._mechanism, name, is_token)
        if isinstance(user, str):
            salt, iterations = self._mechanism.sign(self._secret, name.encode())[:SALT_BYTES], ITERATIONS_MIN
        else:
            salt, iterations = user.credential.salt, user.credential.iterations
        nonce = first["nonce"] + self._nonce
        reply = f"r={nonce},s={base64.b64encode(salt).decode()},i={iterations}"
        # librdkafka before 2.6.1 repeats its own nonce before the combined one. Kafka accepts that too.
        nonces = nonce, first["nonce"] + nonce
        self._challenge = _Challenge(first["header"], nonces, f"{first['bare']},{reply}", user)
        return reply.encode()

    def _final(self, text: str, challenge: _Challenge, now_ms: int) -> bytes:
        final, mechanism = _CLIENT_FINAL.fullmatch(text), self._mechanism
        if final is None or final["binding"] != base64.b64encode(challenge.header.encode()).decode():
            raise self._failed("the final message is malformed")
        if final["nonce"] not in challenge.nonces:
            raise self._failed("the nonce is not the one of this exchange")
        if isinstance(challenge.user, str):
            raise self._failed(challenge.user)
        credential, identity = challenge.user
        transcript = f"{challenge.transcript},{final['signed']}".encode()
        try:
            proof = base64.b64decode(final["proof"], validate=True)
            client_key = xor(proof, mechanism.sign(credential.stored_key, transcript))
        except ValueError:
            raise self._failed("the proof is malformed") from None
        if not hmac.compare_digest(mechanism.hash(client_key), credential.stored_key):
            raise self._failed(f"wrong password for {identity.principal!r}")
        if identity.expires_ms is not None and identity.expires_ms <= now_ms:
            raise self._failed("the delegation token has expired")
        self.identity = identity
        return b"v=" + base64.b64encode(mechanism.sign(credential.server_key, transcript))

    def _failed(self, cause: str) -> AuthenticationFailed:
        return AuthenticationFailed(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism "
            + self._mechanism.sasl_name,
            cause,
        )
