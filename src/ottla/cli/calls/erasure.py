"""The requests of `ottla topic erase` and `ottla topic erasures`."""

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

from ottla.cli.connection import Connection
from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.records.display import Readable
from ottla.client import Admin, AuthorizationError, Erasure, ErasureStatus, UnsupportedError
from ottla.formats.display.key_encodings import ScanNeeded
from ottla.model.internal_topics import SNAPSHOTS_SUFFIX

POLL_SECONDS: Final = 0.25
POLL_SECONDS_MAX: Final = 5.0
AS_HEX: Final = "give the key's bytes: --key-as hex --key '00 ff'."


async def stored_keys(connection: Connection, topic: str, printed: bytes, readable: Readable) -> list[bytes]:
    """Return the bytes of the keys that `ottla consume` prints like this. Raises ``Failure`` instead of guessing."""
    try:
        candidates = sorted((await asyncio.to_thread(readable.key_encodings, topic, printed)).keys)
    except ScanNeeded as reason:
        raise Failure(f"nothing was erased: {reason}", AS_HEX) from None
    async with connection.admin() as admin:
        try:
            found = [key for key in candidates if await _is_stored(admin, topic, key, printed, readable)]
        except AuthorizationError:
            if len(candidates) > 1:
                raise
            return candidates
        except UnsupportedError:
            # The erasure is refused too, with a message about erasing.
            return candidates[:1]
    if found:
        return found
    if len(candidates) != 1:
        raise Failure(f"nothing was erased: no record of {topic} has this key", f"check the key, or {AS_HEX}")
    say(f"note: no committed record of {topic} has this key; it is compared with the key as `ottla consume` prints it")
    return candidates


async def _is_stored(admin: Admin, topic: str, key: bytes, printed: bytes, readable: Readable) -> bool:
    latest = [record async for page in admin.key_history(topic, key, latest_only=True) for record in page.records]
    return any(record.key == printed for record in await readable.records(latest))


async def erase(connection: Connection, topic: str, keys: Sequence[bytes]) -> list[Erasure]:
    async with connection.admin() as admin:
        return [erasure for key in keys for erasure in await admin.erase_key(topic, key)]


async def with_snapshots(connection: Connection, topic: str | None) -> list[str | None]:
    """Return a topic, and that of its snapshots if it exists and the user may describe it."""
    if topic is None:
        return [None]
    async with connection.admin() as admin:
        listed = await admin.list_topics()
    return [topic, *(each.name for each in listed if each.name == topic + SNAPSHOTS_SUFFIX)]


async def describe(connection: Connection, topics: Collection[str | None]) -> list[ErasureStatus]:
    async with connection.admin() as admin:
        return [status for topic in topics for status in await admin.describe_erasures(topic)]


async def wait(connection: Connection, topics: Collection[str | None], *, for_tombstones: bool) -> None:
    """Wait until all replicas confirm that they have removed the records, and say what they wait for."""
    said: set[str] = set()
    pause = POLL_SECONDS
    async with connection.admin() as admin:
        while True:
            statuses = [status for topic in topics for status in await admin.describe_erasures(topic)]
            awaited = [status for status in statuses if for_tombstones or status.remaining != "tombstones"]
            if not awaited:
                return
            waits = {f"waiting for {status.topic} on broker {status.broker}: {status.reason}" for status in awaited}
            for text in sorted(waits - said):
                said.add(text)
                say(text)
            await asyncio.sleep(pause)
            pause = min(pause * 1.2, POLL_SECONDS_MAX)
