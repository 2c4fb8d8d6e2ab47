"""The rules of a plan that a cluster's answers do not decide."""

from hypothesis import given
from hypothesis import strategies as st

from ottla.cli.manifest import difference
from ottla.cli.manifest.access import acl_changes
from ottla.cli.manifest.changes import Findings, Phase, Plan
from ottla.cli.manifest.model import Manifest, Schema, Subject, Topic
from ottla.cli.manifest.schemas import subject_change
from ottla.operations.acls import ClusterAcls
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import CLUSTER, AclBinding, Operation, Permission

ME = "User:me"
ACLS = st.lists(
    st.builds(
        AclBinding,
        st.just(CLUSTER.type),
        st.just(CLUSTER.name),
        st.sampled_from([ME, "User:*", "User:other"]),
        st.sampled_from([Operation.ALTER, Operation.ALL, Operation.CREATE]),
        st.sampled_from([Permission.ALLOW, Permission.ALLOW, Permission.DENY]),
        st.just("*"),
        st.just(AclBinding._field_defaults["pattern_type"]),
    ),
    max_size=3,
    unique=True,
)


@given(before=ACLS, after=ACLS, is_open=st.booleans())
def test_the_applying_user_may_change_acls_after_each_request(
    before: list[AclBinding], after: list[AclBinding], is_open: bool
) -> None:
    def may_alter(acls: set[AclBinding]) -> bool:
        return Authorizer(acls, allow_if_no_acl=is_open).authorize(ME, "", Operation.ALTER, CLUSTER).allowed

    current, findings = set(before), Findings()
    if not may_alter(current):
        return
    live = ClusterAcls(acls=before, super_users=(), allow_if_no_acl=is_open)
    plan = Plan.of(list(acl_changes(Manifest(acls=tuple(after), owns={"acls": ("*",)}), live, ME, findings)), findings)
    assert bool(plan.problems) == (not may_alter(set(after)))
    for phase in () if plan.problems else Phase:
        current ^= {change.request for change in plan.changes if change.phase is phase}
        assert may_alter(current)
    assert plan.problems or current == set(after)


def test_a_removed_acl_that_stays_gets_a_warning() -> None:
    kept, removed = (AclBinding(*CLUSTER, ME, operation) for operation in (Operation.ALTER, Operation.CREATE))
    live, findings = ClusterAcls(acls=[kept, removed], super_users=(), allow_if_no_acl=False), Findings()
    assert list(acl_changes(Manifest(acls=(kept,)), live, ME, findings)) == []
    assert 'add "me" to owns.acls' in findings.warnings[0]


def test_settings_of_running_programs_are_not_reset() -> None:
    declared, findings = Manifest(topics={"t": Topic()}, groups={"g": {}}), Findings()
    config = {"leader.replication.throttled.replicas": "0:1", "delete.retention.ms": "3153600000000"}
    topic = Topic(partitions=1, replicas=1, config=config)
    assert list(difference.topic_changes(declared, {"t": topic}, {}, findings)) == []
    group = {"share.auto.offset.reset": "earliest", "share.session.timeout.ms": "50000"}
    [change] = difference.group_changes(declared, {"g": group}, {}, findings)
    assert change.request == {"share.session.timeout.ms": None}
    assert "keeps share.auto.offset.reset=earliest" in findings.warnings[0]


def test_the_settings_that_a_topic_gets_unasked_are_not_reset() -> None:
    declared, findings = Manifest(topics={"t": Topic()}), Findings()
    unasked = {"min.insync.replicas": "2", "errors.deadletterqueue.group.enable": "true"}
    live = {"t": Topic(partitions=1, replicas=3, config=unasked)}
    assert list(difference.topic_changes(declared, live, {}, findings)) == []
    assert findings.warnings == []
    lowered = Manifest(topics={"t": Topic(config={"min.insync.replicas": "1"})})
    [change] = difference.topic_changes(lowered, live, {}, findings)
    assert change.details == ("min.insync.replicas: 2 -> 1",)
    live = {"t": Topic(partitions=1, replicas=3, config={"min.insync.replicas": "1"})}
    assert list(difference.topic_changes(declared, live, {}, findings)) == []
    assert "keeps min.insync.replicas=1" in findings.warnings[0]


def test_other_replicas_are_a_problem() -> None:
    findings, live = Findings(), {"t": Topic(partitions=1, replicas=2)}
    assert list(difference.topic_changes(Manifest(topics={"t": Topic(replicas=3)}), live, {}, findings)) == []
    assert "ottla partition move --topic t --replicas 3" in findings.problems[0]


def test_internal_topics_are_never_owned() -> None:
    internal = ["_schemas", "connect-offsets", "app-counts-changelog", "wallets-ottla-snapshots", "_ottla_losses"]
    others = ["used", "old", "price-response-topic"]
    everything = Manifest(owns={"topics": ("*",)})
    assert difference.unwanted_topics(everything, [*internal, *others], in_use=["used"]) == others[1:]


def test_a_worker_that_returns_secrets_shows_a_change_but_not_the_secret() -> None:
    live = {"connector.class": "X", "pin": "1234", "url": "db://u:old@host/", "token": "${env:A}"}
    config = live | {"pin": "5678", "url": "db://u:new@host/", "token": "${env:B}"}
    change = difference.connector_change("c", config, live, echo={"pin": "[hidden]"}, passwords=["pin"])
    assert change is not None
    assert change.details == (
        "pin: [hidden] -> [hidden]",
        "url: db://u:[hidden]@host/ -> db://u:[hidden]@host/",
        "token: ${env:A} -> ${env:B}",
    )


def test_a_plan_hides_what_only_the_worker_knows_as_a_secret() -> None:
    config = {"connector.class": "X", "alias": "1234"}
    change = difference.connector_change("c", config, None, echo={"alias": "[hidden]"}, passwords=[])
    assert change is not None
    assert "alias: [hidden]" in change.details


def test_no_plan_advises_deleting_a_later_version() -> None:
    subject, findings = Subject(versions=(Schema(text='"int"', type="AVRO"),)), Findings()
    assert subject_change("s", subject, findings, found=[1], latest=2, level=None) is None
    assert "the latest is 2" in findings.warnings[0]
    assert "delete" not in findings.warnings[0]


def test_a_changed_earlier_version_of_a_schema_gets_a_warning() -> None:
    subject, findings = Subject(versions=(Schema(text='"int"', type="AVRO"),) * 2), Findings()
    assert subject_change("s", subject, findings, found=[None, 2], latest=2, level=None) is None
    assert "lacks versions[1]" in findings.warnings[0]
