"""The health of the whole platform, for `cluster health`, `doctor` and the console: brokers and all kinds of jobs.

A service is asked at its configured URL, and else at the addresses that its instances have in the cluster's groups. A
report counts only if it has this cluster's id. A service that could not be asked is never left out silently.
"""

import asyncio
import shlex
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from ottla.client import Admin, GroupListing, KafkaError
from ottla.client._internal import ClusterProbe
from ottla.formats.registry.config import registry_config
from ottla.model.hosts import canonical_url, is_loopback
from ottla.monitoring.acknowledgements import with_time
from ottla.monitoring.cluster_metrics import BACKUP_TIMES
from ottla.monitoring.discovery import DISCOVERY_SECONDS, Address, Presence, find_connect, find_sql
from ottla.monitoring.job_rules import judge_drops, judge_jobs
from ottla.monitoring.jobs import STALL_SECONDS, JobStatus, RunningSink, ServiceReport
from ottla.monitoring.kinds import CONNECTORS, QUERIES, JobKind
from ottla.monitoring.observation import Observation, observe_jobs
from ottla.monitoring.open_services import judge_open_services
from ottla.monitoring.replaced_topics import judge_replaced_topics
from ottla.monitoring.reports import (
    CONNECT_SECONDS,
    READ_SECONDS,
    NoReport,
    connect_states,
    fetch_report,
    registry_fault,
    sql_states,
)
from ottla.operations.findings import not_checked, ok, problem, warning
from ottla.operations.health import judge_cluster, verdict
from ottla.operations.rows import ClusterHealth, HealthRow
from ottla.runtime.http_client import Endpoint, HttpClient
from ottla.settings.errors import ConfigError

if TYPE_CHECKING:
    from ottla.operations.cluster import Addresses

ADDRESSES_MAX: Final = 3
"""Of one group. Each instance reports on all, so the others are asked only if the first does not respond."""
REGISTRY: Final = "schema registry"
WILDCARDS: Final = ("0.0.0.0", "::")  # noqa: S104 - compared with


class Service(Struct, frozen=True, kw_only=True):
    """One kind of service. Its commands use ``default_url``, unless they get ``option``."""

    name: str
    noun: str
    jobs: JobKind
    option: str
    default_url: str
    find: Callable[[Admin, Sequence[GroupListing]], Awaitable[Presence]]
    fallback: Callable[[HttpClient], ServiceReport]
    retire: str


SERVICES: Final = (
    Service(
        name="connect",
        noun="Connect worker",
        jobs=CONNECTORS,
        option="--url",
        default_url="http://127.0.0.1:8083",
        find=find_connect,
        fallback=connect_states,
        retire="delete its config topic",
    ),
    Service(
        name="sql",
        noun="SQL server",
        jobs=QUERIES,
        option="--server",
        default_url="http://127.0.0.1:8088",
        find=find_sql,
        fallback=sql_states,
        retire="delete the groups _confluent-ksql-*",
    ),
)


class ServiceAccess(Struct, frozen=True, kw_only=True):
    """How a command or the console reaches the services, and the topics that describe jobs."""

    clients: Mapping[str, Any]
    """The settings of its Kafka clients."""
    is_read_only: bool = False
    """Whether a check must not store the losses that it finds."""
    endpoints: Mapping[str, Endpoint]
    """Those that are configured, by the name of the service."""
    registries: Sequence[Endpoint] = ()
    registry_settings: Mapping[str, Any] = {}
    """Those of the registry's client, which may have certificates of its own."""
    setting: str
    """How the user configures one, with ``{}`` for the name of the service."""
    client: Callable[[Endpoint], HttpClient]
    """Blocking. Any member of a group can name an address, so this decides which ones get credentials."""
    bootstrap_host: str
    uses_tls: bool
    in_thread: Callable[[Callable[[], Any]], Awaitable[Any]] = asyncio.to_thread
    has_login: bool = False
    """Whether the caller logs in to the cluster. Only then is a service without authentication remarkable."""
    console_urls: Sequence[str] = ()

    def urls_of(self, host: str, port: int) -> list[str]:
        """Return the URLs to try for a member of a group, which does not tell its scheme."""
        if host in WILDCARDS or (is_loopback(host) and not is_loopback(self.bootstrap_host)):
            host = self.bootstrap_host  # The services of `ottla start` run on the broker's machine.
        address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        schemes = ("https", "http") if self.uses_tls else ("http", "https")
        return [f"{scheme}://{address}" for scheme in schemes]


class FoundJobs(Struct, frozen=True):
    """The jobs in one report, or of one observer. ``option`` is what commands need to reach their service."""

    kind: JobKind
    jobs: list[JobStatus]
    option: str = ""


class Survey(Struct, frozen=True, kw_only=True):
    """All jobs that a user can see. ``rows`` are the findings about the services, and about what was not checked."""

    found: list[FoundJobs]
    observation: Observation
    rows: list[HealthRow]


async def judge_platform(
    admin: Admin,
    connection: "Addresses | None",
    access: ServiceAccess | None,
    *,
    deep: bool = False,
    stall_seconds: float = STALL_SECONDS,
) -> ClusterHealth:
    """Check the cluster as ``judge_cluster`` does, and with ``access`` its services and jobs."""
    if access is None:
        return await judge_cluster(admin, connection, deep=deep)
    # Before the brokers' checks, the last of which may hold back all further requests.
    survey = await survey_jobs(admin, access, deep=deep)
    rows = []
    for found in survey.found:
        rows += judge_jobs(found.kind, found.jobs, stall_seconds=stall_seconds, url=found.option)
        rows += judge_drops(found.kind, found.jobs, survey.observation.acknowledgements, url=found.option)
    cluster = await judge_cluster(admin, connection, deep=deep)
    # With ``deep``, the brokers' checks cover tiered storage in more detail.
    covered = {row.check for row in cluster.checks}
    return verdict([*cluster.checks, *(row for row in (*rows, *survey.rows) if row.check not in covered)])


async def survey_jobs(admin: Admin, access: ServiceAccess, *, deep: bool = False) -> Survey:
    """Ask the services and the observers for their jobs. Raises ``KafkaError`` and ``ConnectionError``."""
    cluster_id = (await admin.describe_cluster()).cluster_id
    presences, observation = await asyncio.gather(_discover(admin), _observe(admin, access))
    checks = [_ServiceCheck(service, access, cluster_id) for service in SERVICES]
    findings = await asyncio.gather(
        *(_check_registry(endpoint, access) for endpoint in access.registries),
        *(check.run(presence) for check, presence in zip(checks, presences, strict=True)),
    )
    connect, sql = checks
    findings.append(await judge_replaced_topics(admin, sql.successor_topics, connect.sinks))
    if deep and access.has_login:
        findings.append(await judge_open_services(admin, _known_urls(access, presences)))
    fix = "check the brokers, and the user's permissions."
    findings.append([not_checked(check, reason, fix) for check, reason in observation.errors.items()])
    reported = [found for check in checks for found in check.found]
    observed = [FoundJobs(kind, jobs) for kind, jobs in observation.jobs.items() if jobs]
    return Survey(found=reported + observed, observation=observation, rows=[row for rows in findings for row in rows])


async def running_sinks(admin: Admin, access: ServiceAccess) -> list[RunningSink] | None:
    """Ask Connect for its sinks. Return None if a worker may be running, but has not told them."""
    connect, _ = SERVICES
    try:
        presence = await connect.find(admin, await admin.list_groups())
    except KafkaError:
        return None
    check = _ServiceCheck(connect, access, (await admin.describe_cluster()).cluster_id)
    await check.run(presence)
    return None if check.may_lack_sinks or len(check.found) < len(presence.groups) else check.sinks


async def _observe(admin: Admin, access: ServiceAccess) -> Observation:
    try:
        snapshot = await ClusterProbe(admin).snapshot(timestamps="inactive", last_timestamps=[BACKUP_TIMES])
    except (KafkaError, OSError) as error:
        return Observation(errors={"jobs": str(error) or "a broker does not respond"})
    return await observe_jobs(admin, access.clients, snapshot, is_read_only=access.is_read_only)


async def _discover(admin: Admin) -> Sequence[Presence | str]:
    """Return what the cluster shows of each service, or why that is not known."""
    try:
        async with asyncio.timeout(DISCOVERY_SECONDS):
            groups = await admin.list_groups()
            return [await service.find(admin, groups) for service in SERVICES]
    except (KafkaError, OSError) as error:
        return [str(error) or "a broker does not respond"] * len(SERVICES)


def _known_urls(access: ServiceAccess, presences: Sequence[Presence | str]) -> dict[str, list[str]]:
    """Return the configured and the discovered URLs, by the name of the service."""
    urls = {"registry": [endpoint.url for endpoint in access.registries], "console": list(access.console_urls)}
    for service, presence in zip(SERVICES, presences, strict=True):
        known = urls[service.name] = []
        if (endpoint := access.endpoints.get(service.name)) is not None:
            known.append(endpoint.url)
        for addresses in presence.groups.values() if isinstance(presence, Presence) else ():
            known += [url for address in addresses[:ADDRESSES_MAX] for url in access.urls_of(*address)]
    return urls


async def _check_registry(endpoint: Endpoint, access: ServiceAccess) -> list[HealthRow]:
    try:
        fault = await access.in_thread(lambda: registry_fault(_registry_client(endpoint, access)))
    except ConfigError as error:
        return [not_checked(REGISTRY, str(error), "correct the settings of the registry's client.")]
    except (NoReport, KafkaError, OSError) as error:
        fix = "run `ottla registry start`, or correct schema.registry.url."
        return [not_checked(REGISTRY, f"{endpoint.url} {error}", fix)]
    if fault is not None:
        fix = "check its log, and that it can reach the brokers."
        return [problem(REGISTRY, f"{endpoint.url} is not ready: {fault}", fix)]
    return [ok(REGISTRY, f"{endpoint.url} responds")]


def _registry_client(endpoint: Endpoint, access: ServiceAccess) -> HttpClient:
    """Raises ``ConfigError``."""
    tls = registry_config(access.registry_settings, endpoint.url).tls
    if tls is None:
        return access.client(endpoint)
    context = tls()
    return HttpClient(endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS, tls=lambda: context)


def _other_groups(groups: Mapping[str, list[Address]], report: ServiceReport) -> dict[str, list[Address]]:
    """Return the groups that a report does not cover. A service that does not tell its group covers all."""
    if report.group is None:
        return {}
    return {group: addresses for group, addresses in groups.items() if addresses and group != report.group}


class _ServiceCheck:
    def __init__(self, service: Service, access: ServiceAccess, cluster_id: str | None) -> None:
        self.found: list[FoundJobs] = []
        self.sinks: list[RunningSink] = []
        self.may_lack_sinks = False
        self.successor_topics: dict[str, str] = {}
        self._service = service
        self._access = access
        self._cluster_id = cluster_id
        self._check = service.jobs.check
        self._setting = access.setting.format(service.name)

    async def run(self, found: Presence | str) -> list[HealthRow]:
        presence = found if isinstance(found, Presence) else Presence()
        unasked = dict(presence.groups)
        rows: list[HealthRow] = []
        if (endpoint := self._access.endpoints.get(self._service.name)) is not None:
            try:
                report = await self._fetch(endpoint)
            except NoReport as error:
                rows.append(self._unanswered(endpoint.url, error, is_down=presence.is_abandoned))
                self.may_lack_sinks = not (presence.is_abandoned or presence.groups)
                if error.is_denied or presence.is_abandoned:
                    return rows
            else:
                if report is not None and report.cluster_id != self._cluster_id:
                    reason = f"the {self._service.noun} at {endpoint.url} belongs to another Kafka cluster"
                    rows.append(not_checked(self._check, reason, f"correct {self._setting}."))
                elif report is not None:
                    rows += self._judge(report, endpoint.url)
                    presence = Presence()
                    unasked = _other_groups(unasked, report)
        for addresses in unasked.values():
            rows += await self._ask_group(addresses)
        if presence.is_abandoned:
            reason = f"the cluster has stored {self._check}, but no {self._service.noun} is running"
            rows.append(not_checked(self._check, reason, self._start_advice()))
        if isinstance(found, str) and not rows:
            fix = f"check the brokers and the user's permission to describe groups, or set {self._setting}."
            rows.append(not_checked(self._check, f"the cluster's groups cannot be read: {found}", fix))
        return rows

    async def _ask_group(self, addresses: list[Address]) -> list[HealthRow]:
        """Return the findings of the first instance that responds."""
        failures: list[tuple[str, NoReport]] = []
        for url in (url for address in addresses[:ADDRESSES_MAX] for url in self._access.urls_of(*address)):
            try:
                report = await self._fetch(Endpoint(url))
            except NoReport as error:
                failures.append((url, error))
                continue
            if report is not None and report.cluster_id == self._cluster_id:
                return self._judge(report, url)
            failures.append((url, NoReport("is hidden by a server of another Kafka cluster at that address")))
        if not failures:
            reason = f"a {self._service.noun} is running at an unknown address"
            return [not_checked(self._check, reason, f"set {self._setting}.")]
        # One of the two schemes is always wrong, and its error misleads.
        url, refusal = max(failures, key=lambda failure: failure[1].has_responded)
        return [self._unanswered(url, refusal, is_down=False)]

    async def _fetch(self, endpoint: Endpoint) -> ServiceReport | None:
        try:
            report: ServiceReport | None = await self._access.in_thread(
                lambda: fetch_report(self._access.client(endpoint), self._service.fallback)
            )
        except (KafkaError, OSError) as error:  # The request for a token has failed.
            raise NoReport(f"needs a login, which has failed: {error}", is_denied=True) from None
        return report

    def _judge(self, report: ServiceReport, url: str) -> list[HealthRow]:
        service = self._service
        option = "" if canonical_url(url) == service.default_url else f" {service.option} {shlex.quote(url)}"
        now_ms = time.time_ns() // 1_000_000
        self.found.append(FoundJobs(service.jobs, [with_time(job, now_ms) for job in report.jobs], option))
        self.sinks += report.sinks or ()
        self.may_lack_sinks |= report.sinks is None or report.not_ready is not None
        self.successor_topics |= report.successor_topics
        rows = []
        if report.not_ready is not None:
            finding = f"the {service.noun} at {url} is not ready: {report.not_ready}"
            rows.append(problem(self._check, finding, "check its log, and that it can reach the brokers."))
        for text in report.quota_warnings:
            reason, _, remedy = text.rpartition(": ")
            rows.append(warning(self._check, f"the {service.noun} at {url}: {reason}", f"{remedy}."))
        for part in report.omitted:
            fix = f"check that each {service.noun} is running and up to date, and the user's permissions."
            rows.append(not_checked(self._check, part, fix))
        return rows

    def _unanswered(self, url: str, error: NoReport, *, is_down: bool) -> HealthRow:
        """``is_down``: the cluster confirms that no instance is running. Otherwise the fault may be the caller's."""
        finding = f"the {self._service.noun} at {url} {error}"
        if error.is_denied:
            fix = f"set {self._setting}, and use a login that may read the {self._check} and trusts the certificate."
            return not_checked(self._check, finding, fix)
        if is_down:
            return problem(self._check, f"none is running: {finding}", self._start_advice())
        return not_checked(self._check, finding, f"check that it is running, or set {self._setting} to its URL.")

    def _start_advice(self) -> str:
        service = self._service
        return f"run `ottla {service.name} start`, or check its log. If it is no longer used, {service.retire}."
