"""The kinds of jobs: everything that can fail, stall or lose records while the brokers are healthy.

A row gives a kind its findings in `cluster health`, `doctor` and the console, its metrics, its alerts, and the
acknowledgement of its losses (docs/design/clients.md#health).
"""

from collections.abc import Awaitable, Callable
from typing import Final

from msgspec import Struct

from ottla.monitoring.jobs import JobStatus
from ottla.monitoring.observers import (
    applications,
    backups,
    buckets,
    consumer_groups,
    dead_letters,
    delays,
    erasures,
    share_groups,
)
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.operations.tiering import CHECK as TIERED_STORAGE


class JobKind(Struct, frozen=True, kw_only=True):
    """A next step that is None says that this cannot happen. In the others, ``{show}`` stands for ``show``."""

    name: str
    """As `ottla cluster acknowledge` takes it. Acknowledgements are stored under it."""
    check: str
    noun: str
    metric: str
    """The prefix of its metrics."""
    label: str
    """The label that has the job's name."""
    has_tasks: bool = False
    """Whether the metrics also have the label ``task``."""
    has_slowest: bool = False
    """Whether its jobs report ``JobStatus.slowest``."""
    alert: str
    """The prefix of the names of its alerts."""
    observe: Callable[[ObservedCluster], Awaitable[list[JobStatus]]] | None = None
    """Reads the jobs from the cluster. None if a service reports them (``health.SERVICES``)."""
    show: str
    """The command that describes a job, with ``{name}`` for its name, and ``{url}`` for the service's option."""
    after_failure: str | None = None
    after_revocation: str | None = None
    after_stall: str | None = None
    after_drops: str | None = None
    after_erasure: str | None = None
    """The next step if its result includes the records of an erased key."""


CONNECTORS: Final = JobKind(
    name="connector",
    check="connectors",
    noun="connector",
    metric="ottla_connect_task",
    label="connector",
    has_tasks=True,
    alert="ConnectorTask",
    show="ottla connect status {name}{url}",
    after_failure="remove the cause, then run `ottla connect restart {name}{url}`.",
    after_revocation="grant the permission again, then run `ottla connect resume {name}{url}`.",
    after_stall="remove the cause; the task then continues by itself. `{show}` shows its state.",
    after_drops=(
        "read the dead letter queue, or set errors.log.enable=true to log each record. Correct the producer or the "
        "converter, or raise the topic's retention if it has deleted them, and send the records again."
    ),
    after_erasure="delete the key's data in the target system.",
)
QUERIES: Final = JobKind(
    name="query",
    check="queries",
    noun="query",
    metric="ottla_sql_query",
    label="query",
    alert="SqlQuery",
    show="ottla sql{url} -e 'EXPLAIN {name}'",
    after_failure="remove the cause; the query then restarts by itself. `{show}` shows its state.",
    after_revocation="grant the permission again, then run `ottla sql{url} -e 'RESUME {name}'`.",
    after_stall="`{show}` shows the lag of each task, and the server's log has the errors.",
    after_drops=(
        "the processing log lists them: `ottla consume default_ksql_processing_log -e`. Correct the producer, or the "
        "query's format, key or GRACE PERIOD."
    ),
    after_erasure=(
        "when `ottla topic erasures --wait` has returned, RECOMPUTE its result. After the switch, TERMINATE {name} and "
        "delete its topic."
    ),
)
APPLICATIONS: Final = JobKind(
    name="application",
    check="streams applications",
    noun="application",
    metric="ottla_streams_application",
    label="application",
    alert="StreamsApplication",
    observe=applications.observe,
    show="ottla streams describe {name}",
    after_failure="remove the cause, and start it again. If it is no longer used, run `ottla group delete {name}`.",
    after_stall=(
        "start it, or read its log; `{show}` shows the lag of each task. If it is no longer used, run "
        "`ottla group delete {name}`."
    ),
    after_drops=(
        "correct the producer, or the application's types, keys or grace period. To compute the result again, stop it "
        "and run `ottla streams reset {name}`."
    ),
    after_erasure=(
        "when `ottla topic erasures --wait` has returned, stop it, run `ottla streams reset {name}`, and delete its "
        "output topics and its state directory."
    ),
)
SHARE_GROUPS: Final = JobKind(
    name=share_groups.KIND,
    check="share groups",
    noun="share group",
    metric="ottla_share_group",
    label="group",
    has_slowest=True,
    alert="ShareGroup",
    observe=share_groups.observe,
    show="ottla group describe {name}",
    after_stall=(
        "read the workers' logs: restore the service for which they wait, or restart one that hangs. `{show}` shows "
        "the backlog."
    ),
    after_drops=(
        "correct the workers, or raise the topic's retention, and send the records again. With "
        "run(dead_letter_topic=...), those that are given up are kept."
    ),
)
DEAD_LETTERS: Final = JobKind(
    name=dead_letters.KIND,
    check="dead letters",
    noun="share group",
    metric="ottla_dead_letters",
    label="group",
    alert="DeadLetters",
    observe=dead_letters.observe,
    show="ottla dead-letters list {name}",
    after_drops="`{show}` shows their errors. Remove the cause, and run `ottla dead-letters redrive {name}`.",
)
DELAYS: Final = JobKind(
    name="delay",
    check="delayed jobs",
    noun="delivery to",
    metric="ottla_delay",
    label="topic",
    alert="DelayedJobs",
    observe=delays.observe,
    show="ottla topic describe {name}",
    after_failure=(
        "remove the cause; a worker sends the records again every 30 s. `ottla explain delayed-records-refused` says "
        "how to discard them."
    ),
    after_stall=(
        "start a worker of the group with ShareConsumer.run or `ottla work`, or read its log. Only such a worker gets "
        "retries. For the delayed jobs of other consumers, keep `ottla topic deliver TOPIC` running."
    ),
)
CONSUMER_GROUPS: Final = JobKind(
    name=consumer_groups.KIND,
    check="consumer groups",
    noun="consumer group",
    metric="ottla_consumer_group",
    label="group",
    alert="ConsumerGroup",
    observe=consumer_groups.observe,
    show="ottla group describe {name}",
    after_drops=(
        "raise the topic's retention, and start the consumers. If none is left, run `ottla group delete {name}`."
    ),
)
BUCKETS: Final = JobKind(
    name="bucket",
    check=TIERED_STORAGE,
    noun="bucket",
    metric="ottla_tiering_bucket",
    label="bucket",
    alert="TieredBucket",
    observe=buckets.observe,
    show="ottla doctor",
    after_failure="`{show}` tests the bucket, and names the fix.",
)
BACKUPS: Final = JobKind(
    name="backup",
    check="backups",
    noun="backup",
    metric="ottla_backup",
    label="url",
    alert="Backup",
    observe=backups.observe,
    show="ottla backup list {name}",
    after_failure="remove the cause, and run `ottla backup create {name}`. `ottla backup forget {name}` retires it.",
    after_stall=(
        "read the output of `ottla backup create {name} --follow`, and start it again or raise its --rate-limit. "
        "`ottla backup forget {name}` retires the backup."
    ),
    after_drops="no restore point has them. Back up more often (--follow, --interval), or raise the topic's retention.",
)
ERASURES: Final = JobKind(
    name="erasure",
    check="erasures",
    noun="erasure in topic",
    metric="ottla_erasure",
    label="topic",
    alert="Erasure",
    observe=erasures.observe,
    show="ottla topic erasures {name}",
    after_stall="remove the cause; the erasure then continues by itself. `{show}` lists the replicas.",
)

KINDS: Final = (
    CONNECTORS,
    QUERIES,
    APPLICATIONS,
    SHARE_GROUPS,
    DEAD_LETTERS,
    DELAYS,
    CONSUMER_GROUPS,
    BUCKETS,
    BACKUPS,
    ERASURES,
)
