"""The data key of an encrypted backup, and the objects that have it in wrapped form.

Each document names its data key, so the first one that is read decides on the key, before anything is written. A new
backup gets a new one. No key object is ever replaced: two first runs cannot lose each other's key on any store, and a
change of the user's key can be killed at any time.
"""

import secrets
from collections.abc import Sequence

from ottla.backup.encryption import DataKey
from ottla.backup.errors import BackupError, DamageError
from ottla.backup.layout import KEYS, WrappedKey, key_name
from ottla.backup.requests import Requests
from ottla.records.documents import decode_document, encode_document


class Keys:
    def __init__(self, requests: Requests, user_key: bytes) -> None:
        self.data_key = DataKey.generate()
        """That of the document that was read last; before that, a new one."""
        self._requests = requests
        self._user_key = user_key
        self._is_stored = False

    async def load(self, key_id: str) -> None:
        """Make this the ``data_key``. Raises ``BackupError`` if the user's key is wrong."""
        if key_id == self.data_key.key_id:
            return
        url = self._requests.url
        names = await self._requests.names(KEYS)
        if not names:
            fix = f"put {KEYS}/ back from a copy, or from an earlier version in the bucket."
            raise BackupError(f"{url}/{KEYS} is missing, and the backup cannot be decrypted without it", fix)
        wrapped, damage = await self._read(names)
        candidates = [key for key in wrapped if key.key_id == key_id]
        for candidate in candidates:
            # A concurrent read may have done the work meanwhile.
            found = self.data_key if key_id == self.data_key.key_id else DataKey.unwrap(candidate, self._user_key)
            if found is not None:
                self.data_key = found
                self._is_stored = True
                return
        if candidates:
            fix = "give the key with which it was created, or the newest one of `ottla backup change-key`."
            raise BackupError(f"the key is wrong for {url}", fix)
        raise damage or DamageError(f"{url}/{KEYS} lacks the data key {key_id!r}")

    async def store_if_missing(self) -> None:
        """Call this before a document is written. The location may have been emptied under a running ``create``."""
        if not self._is_stored or not await self._requests.names(KEYS):
            await self._store(self._user_key)
            self._is_stored = True

    async def change(self, user_key: bytes) -> None:
        """Wrap the loaded data key with another key, and delete all other key objects."""
        assert self._is_stored
        outdated = await self._requests.names(KEYS)
        await self._store(user_key)
        self._user_key = user_key
        for name in outdated:
            await self._requests.delete(name)

    async def _store(self, user_key: bytes) -> None:
        await self._requests.put(key_name(secrets.token_bytes(8)), encode_document(self.data_key.wrap(user_key)))

    async def _read(self, names: Sequence[str]) -> tuple[list[WrappedKey], DamageError | None]:
        """Return the intact key objects, and the error of a damaged one."""
        wrapped = []
        damage = None
        for name in names:
            try:
                wrapped.append(decode_document(await self._requests.get(name), WrappedKey))
            except DamageError as error:
                damage = error
            except ValueError as error:
                damage = DamageError(f"{self._requests.url}/{name} is damaged: {error}")
        return wrapped, damage
