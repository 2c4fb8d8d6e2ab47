"""The order of a migration, the configuration of its new nodes, and which clusters qualify. Covers: cli/migration."""

from collections.abc import Mapping
from random import Random

from msgspec.structs import replace

from harness.configurations.files import CORPUS, read_sections, refusal
from harness.credentials import closed_cluster
from harness.memberships import member, membership
from harness.tables import each_row
from ottla.cli.migration.checks import Contents, check_cluster
from ottla.cli.migration.new_node import Place, describe_node, node_settings
from ottla.cli.migration.steps import AddNode, AwaitVote, RemoveNode, migration_of, next_step
from ottla.config.broker import BrokerConfig
from ottla.config.definitions import broker_keys, is_topic_extension, topic_keys
from ottla.model.decommissioned import decommission_key
from ottla.operations.membership.members import Member, Membership, Product
from ottla.settings.properties import parse_properties

COMBINED = "broker,controller"
LAYOUTS = ([COMBINED], [COMBINED] * 3, [COMBINED] * 3 + ["broker"] * 2, ["controller"] * 3 + ["broker"] * 4)
OTHER: Mapping[Product, Product] = {"ottla": "kafka", "kafka": "ottla"}
NO_TOPICS = Contents(topics={})


class Model:
    """A cluster that knows the product of every node, and an operator who takes one step at a time."""

    def __init__(self, layout: list[str], product: Product) -> None:
        self.nodes = {node_id: (product, roles) for node_id, roles in enumerate(layout, 1)}
        self.gone: set[int] = set()
        self.key: list[str] = []

    def count(self, role: str) -> int:
        return sum(role in roles for _, roles in self.nodes.values())

    def step(self, target: Product) -> bool:
        """Return False if there is nothing left to do."""
        members = [member(node_id, *node) for node_id, node in self.nodes.items()]
        cluster = membership(members, defaults=[*self.key, *map(decommission_key, self.gone)])
        migration = migration_of(cluster, target)
        self.key = [migration.key]
        step = next_step(migration, cluster)
        if isinstance(step, AddNode):
            settings = node_settings(cluster, step, target, Place(), migration.brokers)
            assert int(settings["node.id"]) not in {*self.nodes, *self.gone}
            self.nodes[int(settings["node.id"])] = (target, settings["process.roles"])
        elif isinstance(step, RemoveNode):
            product, roles = self.nodes.pop(step.node.node_id)
            self.gone.add(step.node.node_id)
            old = [roles for product, roles in self.nodes.values() if product != target]
            assert product != target
            assert step.is_last_broker == ("broker" in roles and not any("broker" in roles for roles in old))
            assert not (product == "kafka" and "controller" in roles and "broker" in old), "it would be stranded"
        return step is not None


def test_a_cluster_never_shrinks_and_ends_as_large_also_if_the_direction_changes() -> None:
    for seed in range(24):
        rng = Random(seed)
        target: Product = rng.choice(("ottla", "kafka"))
        model = Model(LAYOUTS[seed % len(LAYOUTS)], OTHER[target])
        size = (model.count("broker"), model.count("controller"))
        turn_at = rng.randrange(1, 3 * len(model.nodes))
        for number in range(50):
            if number == turn_at:
                target = OTHER[target]
            if not model.step(target):
                break
            assert size[0] <= model.count("broker") <= size[0] + 1
            assert size[1] <= model.count("controller") <= size[1] + 1
        assert {product for product, _ in model.nodes.values()} == {target}, seed
        assert (model.count("broker"), model.count("controller")) == size


def test_a_node_that_is_joining_or_leaving_comes_first() -> None:
    old = [member(1, "kafka"), member(2, "kafka")]
    migration = migration_of(membership(old), "ottla")
    joining = replace(member(3), vote=None)
    assert next_step(migration, membership([*old, joining])) == AwaitVote(node=joining)
    stopped = member(2, "kafka", is_running=False)
    cluster = membership([old[0], stopped, member(3)], defaults=[decommission_key(2)])
    assert next_step(migration, cluster) == RemoveNode(node=stopped, is_last_broker=False)


def test_a_migration_that_has_not_begun_follows_the_size_of_the_cluster() -> None:
    nodes = [member(node_id, "kafka") for node_id in (1, 2, 3)]
    abandoned = migration_of(membership(nodes[:1]), "ottla")
    assert migration_of(membership(nodes, defaults=[abandoned.key]), "ottla").brokers == 3


def successor(node: Member, target: Product, place: Place) -> str:
    cluster = membership([node, member(2, OTHER[target]), member(3, OTHER[target])])
    step = AddNode(replaces=node, is_broker=True, is_controller=True)
    return describe_node(cluster, step, target, node_settings(cluster, step, target, place, 3)).properties


def test_a_new_node_has_the_settings_of_the_old_one_and_its_own_identity() -> None:
    file = {"broker.rack": "a", "node.id": "1", "ssl.principal.mapping.rules": r"RULE:^(\w+)$/$1/"}
    text = successor(member(1, "kafka", file={**file, "ssl.key.password": "secret"}), "ottla", Place(host="new"))
    settings = parse_properties(text)
    assert settings.items() >= {**file, "node.id": "4", "log.dirs": "/data"}.items()
    assert settings["advertised.listeners"] == "PLAINTEXT://new:9092,CONTROLLER://new:9093"
    assert settings["controller.quorum.bootstrap.servers"] == "host-1:9093,host-2:9093,host-3:9093,new:9093"
    assert "#ssl.key.password=\n" in text
    assert BrokerConfig.parse(settings).rack == "a"


def test_a_new_node_on_an_old_host_takes_neither_its_ports_nor_its_directory() -> None:
    settings = parse_properties(successor(member(1, "kafka"), "ottla", Place(host="host-1")))
    assert (settings["listeners"], settings["log.dirs"]) == ("PLAINTEXT://:9103,CONTROLLER://:9104", "node-4")


def test_apache_kafka_gets_a_number_for_each_default_that_follows_the_brokers() -> None:
    settings = parse_properties(successor(member(1, file={"ottla.flush": "always"}), "kafka", Place()))
    fitted = [key.name for key in broker_keys() if key.default == "-1" != key.kafka_default]
    assert "transaction.state.log.min.isr" in fitted
    for name in fitted:
        assert name.startswith("ottla.") or int(settings[name]) > 1, name
    assert not [name for name in settings if name.startswith("ottla.")]


def failures(cluster: Membership, target: Product, contents: Contents = NO_TOPICS) -> str:
    rows = check_cluster(migration_of(cluster, target), cluster, contents)
    return "; ".join(row.finding for row in rows if not row.healthy)


def with_topic(name: str, value: str) -> Contents:
    return Contents(topics={"orders": {name: value}})


KAFKA = membership([member(1, "kafka")])
OTTLA = membership([member(1)])


@each_row(
    ("cluster", "target", "contents", "expected"),
    [
        (membership(KAFKA.brokers, features={"kraft.version": 0}), "ottla", NO_TOPICS, "static"),
        (membership(OTTLA.brokers, features={"kraft.version": 0}), "kafka", NO_TOPICS, "no controller listener"),
        (membership(KAFKA.brokers, features={"metadata.version": 99}), "ottla", NO_TOPICS, "metadata.version=99"),
        (membership(KAFKA.brokers, features={"vendor.version": 1}), "ottla", NO_TOPICS, "vendor.version=1"),
        (membership([*KAFKA.brokers, member(2, is_running=False)]), "ottla", NO_TOPICS, "not running"),
        (KAFKA, "ottla", with_topic("remote.storage.enable", "true"), "tiered storage: orders"),
        (OTTLA, "kafka", with_topic("remote.storage.enable", "true"), "tiered storage: orders"),
        (KAFKA, "ottla", with_topic("confluent.placement.constraints", "{}"), "placement.constraints of orders"),
        (OTTLA, "kafka", Contents(topics={}, dead_letter_groups=("jobs",)), "no dead letters for jobs"),
    ],
)
def test_a_cluster_that_would_lose_something_does_not_qualify(
    cluster: Membership, target: Product, contents: Contents, expected: str
) -> None:
    assert expected in failures(cluster, target, contents)


def test_every_topic_setting_that_apache_kafka_lacks_blocks_the_way_there() -> None:
    extensions = [key for key in topic_keys() if is_topic_extension(key.name)]
    assert extensions
    for key in extensions:
        assert failures(OTTLA, "kafka", with_topic(key.name, key.default or "")) == ""
        assert key.name in failures(OTTLA, "kafka", with_topic(key.name, "true"))


@each_row("name", sorted(path.stem for path in CORPUS.glob("*.txt")))
def test_a_secured_cluster_qualifies_if_ottla_starts_with_its_configuration(name: str) -> None:
    sections = read_sections(name)
    file = parse_properties(sections.get("server.properties", ""))
    # A broker reports the values of its config providers, and reveals neither them nor their classes.
    if not file or "config.providers" in file:
        return
    node = member(1, "kafka", file["process.roles"], file=file)
    controller = file["controller.listener.names"].split(",")[0]
    voter = member(2, "kafka", "controller")
    assert voter.vote is not None
    voter = replace(voter, vote=replace(voter.vote, listeners={controller: ("host-2", 9093)}))
    found = failures(membership([node, voter]), "ottla")
    expected = refusal(sections).split("\n")[0]
    assert expected in found if expected else not found


def test_a_cluster_with_acls_qualifies_although_kafka_hides_its_users() -> None:
    node = member(1, "kafka", file=closed_cluster())
    hidden = replace(node.settings["super.users"], value=None)
    assert not failures(membership([node]), "ottla")
    assert not failures(membership([replace(node, settings={**node.settings, "super.users": hidden})]), "ottla")
    without = {name: entry for name, entry in node.settings.items() if name != "super.users"}
    assert "as its SASL user, which is not in" in failures(membership([replace(node, settings=without)]), "ottla")
