"""Run `ottla backup restore-topic`, with its progress and its confirmation."""

from ottla.backup.rows import TopicsReport
from ottla.backup.store import BackupStore
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.run import Request, TopicsRestore, prepare_restore
from ottla.cli.calls.restores import accept_deviations
from ottla.cli.checks.services import find_running_sinks
from ottla.cli.connection import Connection
from ottla.cli.options import confirm
from ottla.cli.output.printing import Progress, say
from ottla.operations.findings import shown_names


async def restore_topics(
    store: BackupStore, connection: Connection, request: Request, *, dry_run: bool, exact: bool, yes: bool
) -> TopicsReport:
    sinks = await find_running_sinks(connection)
    async with connection.admin() as admin, connection.cluster() as cluster:
        clients = Clients(admin, cluster, connection.effective_config())
        progress = Progress("checked")
        try:
            restore = await prepare_restore(store, clients, request, progress.add, sinks)
        finally:
            progress.end()
        accept_deviations(restore.deviations, exact=exact, yes=yes or dry_run)
        if warnings := _reader_warnings(restore):
            confirm("Restore while they are running?", warnings, yes=yes or dry_run)
        if dry_run:
            return restore.plan
        progress = Progress("restored", total=sum(topic.records for topic in restore.plan.topics))
        try:
            return await restore.run(progress.add)
        except BaseException:
            progress.end()
            if restore.has_begun:
                say("the restore is unfinished, and has turned off retention and compaction; run it again to continue")
            raise
        finally:
            progress.end()


def _reader_warnings(restore: TopicsRestore) -> list[str]:
    return [
        f"warning: these running groups would consume the restored records of {topic} as new ones, one partition "
        f"after another: {shown_names(list(groups))}. A query would count them twice, a sink would write them again, "
        "and a worker would repeat their jobs. Stop the consumers, workers and connectors first, and RECOMPUTE the "
        "queries afterwards, with PARTIAL if the topic was emptied. Or restore to another name with --as"
        for topic, groups in restore.readers.items()
    ]
