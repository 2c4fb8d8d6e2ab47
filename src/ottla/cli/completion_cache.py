"""Names of topics and groups for the completion of the shell, cached for a few seconds in a file of the user.

The shell waits for the result, so the request has a short timeout, and errors are not reported.
"""

import asyncio
import hashlib
import os
import time
from pathlib import Path
from typing import Any, Final, Literal

import click
import msgspec
from click.shell_completion import CompletionItem

from ottla.cli.connection import Connection, connect, run_client

CACHE_SECONDS: Final = 5.0
ANSWER_SECONDS: Final = 1.5
Kind = Literal["topics", "groups"]


def names(ctx: click.Context, kind: Kind, begun: str) -> list[CompletionItem]:
    """Return the names that begin with the typed text; an empty list if the cluster does not answer."""
    given = ctx.params
    try:
        connection = connect(
            given.get("bootstrap"), given.get("profile"), given.get("settings") or (), given.get("command_config")
        )
        known = _remembered(kind, connection)
    except Exception:
        # The command itself reports the error when it runs. A message here would garble the prompt.
        return []
    return [CompletionItem(name) for name in known if name.startswith(begun)]


def _remembered(kind: Kind, connection: Connection) -> list[str]:
    path = _cache_file(kind, connection)
    try:
        if time.time() - path.stat().st_mtime < CACHE_SECONDS:
            return msgspec.json.decode(path.read_bytes(), type=list[str])
    except OSError, msgspec.MsgspecError:
        pass
    live: list[str] = run_client(_ask(kind, connection))
    try:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        temporary = path.with_name(f"{path.name}.{os.getpid()}")
        temporary.write_bytes(msgspec.json.encode(live))
        temporary.replace(path)
    except OSError:
        pass
    return live


async def _ask(kind: Kind, connection: Connection) -> list[str]:
    async with asyncio.timeout(ANSWER_SECONDS), connection.admin() as admin:
        if kind == "topics":
            return [topic.name for topic in await admin.list_topics(internal=True)]
        return sorted(group.group_id for group in await admin.list_groups())


def _cache_file(kind: Kind, connection: Connection) -> Path:
    home = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    settings: Any = sorted(connection.config.items())
    key = hashlib.sha256(msgspec.json.encode(settings)).hexdigest()[:16]
    return Path(home) / "ottla" / f"{kind}-{key}.json"
