"""Run `ottla backup restore`, with its progress."""

import asyncio
import signal

import click

from ottla.backup.restore.report import Report
from ottla.backup.restore.run import Request, prepare_restore
from ottla.backup.store import BackupStore
from ottla.cli.output.printing import Progress, say, size_text


async def restore_backup(store: BackupStore, request: Request) -> Report:
    restore = await prepare_restore(store, request)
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
