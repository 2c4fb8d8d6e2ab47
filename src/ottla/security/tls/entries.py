"""What Java's ``KeyStore`` finds in a file, whatever its format."""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

WRONG_STORE_PASSWORD: Final = "the store's password is wrong, or the file is corrupt"  # noqa: S105
WRONG_KEY_PASSWORD: Final = "the key's password (ssl.key.password) is wrong"  # noqa: S105


class StoreError(ValueError):
    """A store cannot be used. The message is for the operator, and contains no secret."""


class Entry(Struct, frozen=True, kw_only=True):
    """A trusted certificate, or a private key with its chain. Certificates are DER."""

    alias: str
    certificates: list[bytes]
    decrypt_key: Callable[[str], bytes] | None = None
    """Takes the key's password and returns PKCS#8. Raises ``StoreError``."""
    is_visible_to_java: bool = True
    """False for a key that is not encrypted. It can be presented, but makes no certificate trusted."""


class Contents(Struct, frozen=True, kw_only=True):
    """The entries of a store, in the order of the file."""

    entries: list[Entry]
    unmarked: list[bytes] = []
    """The certificates of a PKCS12 store that lack the mark of a trusted entry."""
    needs_password: bool = False
    """True if a part of the store is encrypted, and was left out for lack of a password."""
