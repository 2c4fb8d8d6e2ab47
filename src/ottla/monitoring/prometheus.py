"""A configuration and alerting rules for Prometheus, as built-in types.

The rules hold whether Prometheus scrapes only a console, or also each node and service.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.monitoring.kinds import KINDS, JobKind

JOB: Final = "ottla"
OLD_DROP_SECONDS: Final = 3600
"""For so long after a drop, a service of Ottla 0.4.0 causes an alert. It exports no time to acknowledge."""


class Alert(Struct, frozen=True):
    """An alerting rule. One that counts events ``is_immediate``: its expression has a window of its own."""

    name: str
    severity: Literal["critical", "warning"]
    expression: str
    summary: str
    is_immediate: bool = False


class ScrapeAccess(Struct, frozen=True, kw_only=True):
    """How Prometheus connects to a target. Without ``ca_file`` it trusts the authorities of the system."""

    scheme: str = "http"
    ca_file: str | None = None
    user: str | None = None
    password_file: str | None = None


def scrape_config(
    targets: Mapping[ScrapeAccess, Sequence[str]], *, interval: str, rule_files: Sequence[str]
) -> dict[str, Any]:
    """Return a whole ``prometheus.yml``. The targets have the form HOST:PORT."""
    return {
        "global": {"scrape_interval": interval, "evaluation_interval": interval},
        **({"rule_files": list(rule_files)} if rule_files else {}),
        "scrape_configs": [_job(number, *group) for number, group in enumerate(targets.items(), 1)],
    }


def _job(number: int, access: ScrapeAccess, targets: Sequence[str]) -> dict[str, Any]:
    """A job has one login and a unique name. All get the same ``job`` label, which identifies the cluster."""
    login = {"username": access.user, "password_file": access.password_file}
    return {
        "job_name": JOB if number == 1 else f"{JOB}-{number}",
        **({} if access.scheme == "http" else {"scheme": access.scheme}),
        **({} if access.ca_file is None else {"tls_config": {"ca_file": access.ca_file}}),
        **({} if access.user is None else {"basic_auth": login}),
        "static_configs": [{"targets": list(targets), **({} if number == 1 else {"labels": {"job": JOB}})}],
    }


def alerting_rules(
    *, pending: str, lag_seconds: int, backup_age_seconds: float, stall_seconds: float
) -> dict[str, Any]:
    """Return a rule file. A condition has to hold for the duration ``pending`` before its alert fires."""
    alerts = (
        *CLUSTER_ALERTS,
        _lag_alert(lag_seconds),
        _backup_alert(backup_age_seconds),
        *SERVICE_ALERTS,
        *(alert for kind in KINDS for alert in job_alerts(kind, stall_seconds)),
    )
    rules = [
        {
            "alert": alert.name,
            "expr": alert.expression,
            **({} if alert.is_immediate else {"for": pending}),
            "labels": {"severity": alert.severity},
            "annotations": {"summary": alert.summary},
        }
        for alert in alerts
    ]
    return {"groups": [{"name": JOB, "rules": rules}]}


def job_alerts(kind: JobKind, stall_seconds: float) -> Iterator[Alert]:
    """Yield the rules of ``job_rules`` as alerts, for whatever can happen to one kind of job."""
    by = f"by (job, {kind.label})"
    subject = f"{kind.noun} {{{{ $labels.{kind.label} }}}}"
    if kind.has_tasks:
        by = f"by (job, {kind.label}, task)"
        subject = f"task {{{{ $labels.task }}}} of {subject}"
    subject = subject[0].upper() + subject[1:]
    step = "`ottla cluster health` shows the cause and the fix."
    failed = f"max {by} ({kind.metric}_failed) > 0"
    stalled = f"max {by} ({kind.metric}_stalled_seconds) > 0 >= {stall_seconds:g}"
    if kind.after_failure:
        yield Alert(f"{kind.alert}Failing", "critical", failed, f"{subject} fails; {step}")
    if kind.after_stall:
        summary = f"{subject} is stalled; {step}"
        yield Alert(f"{kind.alert}Stalled", "critical", f"{stalled} unless {failed}", summary, is_immediate=True)
    if kind.after_failure or kind.after_stall:
        warned = f"max {by} ({kind.metric}_warnings) > 0"
        if kind.has_slowest:
            warned = f"({warned} or max {by} ({kind.metric}_slowest_seconds) >= {stall_seconds:g})"
        warned += f" unless ({failed} or {stalled})"
        yield Alert(f"{kind.alert}Warning", "warning", warned, f"{subject} has a warning; {step}")
    if kind.after_drops:
        summary = f"{subject} has dropped records; {step}"
        yield Alert(f"{kind.alert}DroppingRecords", "warning", _unacknowledged(kind, by), summary, is_immediate=True)


def _unacknowledged(kind: JobKind, by: str) -> str:
    """Return the expression for jobs with a loss. That of a service is compared with the console's acknowledgement."""
    if kind.observe is not None:
        return f"max {by} ({kind.metric}_unacknowledged_records) > 0"
    job = f"(job, {kind.label})"
    dropped = f"max {by} ({kind.metric}_last_drop_timestamp_seconds)"
    acknowledged = f"max by {job} ({kind.metric}_acknowledged_timestamp_seconds)"
    recent = f"min {by} ({kind.metric}_last_drop_age_seconds) < {OLD_DROP_SECONDS}"
    return f"({dropped} or {recent}) unless {dropped} <= on {job} group_left () {acknowledged}"


def _lag_alert(seconds: int) -> Alert:
    return Alert(
        "ConsumerGroupLagging",
        "warning",
        f"max by (job, group) (kafka_consumergroup_group_max_lag_seconds) > {seconds}",
        "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind.",
    )


def _backup_alert(seconds: float) -> Alert:
    return Alert(
        "BackupTooOld",
        "critical",
        f"min by (job) (ottla_backup_age_seconds) > {seconds:.0f}",
        "The newest backup is {{ $value | humanizeDuration }} old.",
    )


CLUSTER_ALERTS: Final = (
    Alert("TargetDown", "critical", f'up{{job="{JOB}"}} == 0', "{{ $labels.instance }} cannot be scraped."),
    Alert("ClusterUnreachable", "critical", "ottla_cluster_up == 0", "No broker responds to {{ $labels.instance }}."),
    Alert("BrokerDown", "critical", "max by (job, id) (ottla_broker_up) == 0", "Broker {{ $labels.id }} is down."),
    Alert("NodeDown", "critical", "ottla_node_up == 0", "The console cannot scrape {{ $labels.url }}."),
    Alert(
        "NoActiveController",
        "critical",
        "max by (job) (kafka_controller_kafkacontroller_activecontrollercount) == 0",
        "The metadata quorum has no leader.",
    ),
    Alert(
        "OfflinePartitions",
        "critical",
        "count by (job, topic) (max by (job, topic, partition) (kafka_topic_partition_leader) < 0)",
        "{{ $value }} partitions of {{ $labels.topic }} have no leader.",
    ),
    Alert(
        "UnderMinIsrPartitions",
        "critical",
        "kafka_server_replicamanager_underminisrpartitioncount > 0",
        "{{ $value }} partitions led by broker {{ $labels.node_id }} reject writes with acks=all.",
    ),
    Alert(
        "UnderReplicatedPartitions",
        "warning",
        # The metadata also lacks a replica that a reassignment is still copying. The leaders know the difference.
        "count by (job) (max by (job, topic, partition) (kafka_topic_partition_under_replicated_partition) > 0)"
        " unless (sum by (job) (kafka_server_replicamanager_reassigningpartitions) > 0"
        " and sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) == 0)",
        "{{ $value }} partitions have a replica that is not in sync.",
    ),
    Alert(
        "UncleanLeaderElection",
        "critical",
        "increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0",
        "Broker {{ $labels.node_id }} became a leader from outside the ISR; records may be lost.",
        is_immediate=True,
    ),
    Alert(
        "LogDirectoryOffline",
        "critical",
        "kafka_log_logmanager_offlinelogdirectorycount > 0",
        "A log directory of node {{ $labels.node_id }} has failed.",
    ),
    Alert(
        "DiskAlmostFull",
        "warning",
        "ottla_log_directory_usable_bytes / ottla_log_directory_total_bytes < 0.1",
        "{{ $labels.path }} on node {{ $labels.node_id }} has {{ $value | humanizePercentage }} free.",
    ),
    Alert(
        "DiskFillingUp",
        "warning",
        "ottla_log_directory_seconds_to_full < 86400 and ottla_log_directory_full == 0 "
        "and ottla_log_directory_usable_bytes < ottla_log_directory_warning_bytes",
        "{{ $labels.path }} on node {{ $labels.node_id }} will be full in {{ $value | humanizeDuration }}.",
    ),
    Alert(
        "DiskFull",
        "critical",
        "ottla_log_directory_full > 0",
        "{{ $labels.path }} on node {{ $labels.node_id }} is at its reserve, and takes no records from producers.",
        is_immediate=True,
    ),
    Alert(
        "TieredStorageFailing",
        "warning",
        "ottla_tiering_failing_partitions > 0",
        "Broker {{ $labels.node_id }} cannot upload or delete segments of {{ $labels.topic }}.",
    ),
    Alert(
        "TieredBucketConflict",
        "critical",
        "ottla_tiering_bucket_conflict > 0",
        "Broker {{ $labels.node_id }} does not own or share its bucket, and its disk fills up; see `ottla doctor`.",
    ),
    Alert(
        "TieredObjectsDamaged",
        "critical",
        "ottla_tiering_damaged_objects > 0",
        "Broker {{ $labels.node_id }} has found missing or corrupt objects; `ottla doctor` names them.",
    ),
    Alert(
        "FileDescriptorsAlmostExhausted",
        "warning",
        f'process_open_fds{{job="{JOB}"}} / process_max_fds > 0.9',
        "A process at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.",
    ),
    Alert(
        "EventLoopSaturated",
        "warning",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.1",
        "Node {{ $labels.node_id }} needs a whole core; add brokers, or use larger batches.",
    ),
)

SERVICE_ALERTS: Final = (
    Alert("ServiceNotReady", "critical", "ottla_service_ready == 0", "The {{ $labels.service }} service is not ready."),
    Alert(
        "HealthCheckFailing",
        "warning",
        "ottla_health_check_failed > 0",
        "The console cannot check {{ $labels.check }}.",
    ),
    Alert(
        "StreamsApplicationNotReady",
        "warning",
        "ottla_streams_ready == 0",
        "{{ $labels.application }} at {{ $labels.instance }} is not ready.",
    ),
)
