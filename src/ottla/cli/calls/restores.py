"""Run `ottla backup restore`, with its progress."""

import asyncio
import signal
from collections.abc import Sequence

import click

from ottla.backup.deviations import Deviation
from ottla.backup.restore.report import Report
from ottla.backup.restore.run import Request, prepare_restore
from ottla.backup.store import BackupStore
from ottla.cli.options import Failure, confirm_on_terminal
from ottla.cli.output.printing import Progress, say, size_text


async def restore_backup(store: BackupStore, request: Request, *, exact: bool, yes: bool) -> Report:
    if request.at_ms is not None:
        say(f"looking for that moment in {store.url}")
    restore = await prepare_restore(store, request)
    accept_deviations(restore.deviations, exact=exact, yes=yes)
    say(f"restoring {size_text(restore.size)} from {store.url}")
    progress = Progress("restored", unit="partition", total=restore.size)
    # Like Ctrl-C, a request to terminate removes the unfinished directory.
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    try:
        return await restore.run(lambda partitions, size: progress.add(partitions, size, done=size))
    except asyncio.CancelledError:
        raise click.Abort from None
    finally:
        progress.end()


def accept_deviations(deviations: Sequence[Deviation], *, exact: bool, yes: bool) -> None:
    """Say how the restore will differ from its moment. Raises ``Failure`` or ``Exit`` unless the user accepts that."""
    if not deviations:
        return
    for deviation in deviations:
        say(f"warning: {deviation}")
    if exact:
        fix = "leave out --exact, or give --at a restore point; `ottla backup list` shows them."
        raise Failure("nothing was restored: the backup cannot give exactly that moment", fix)
    confirm_on_terminal("The backup cannot give exactly that moment. Restore it like this?", yes=yes)
