"""Quorums whose voters change under a seed, while messages are lost, nodes are killed, and disks are lost."""

from random import Random

import pytest

from harness.quorum_simulation import Simulation
from ottla.model import Uuid
from ottla.quorum import events
from ottla.quorum.effects import AnswerVoterChange, QuorumState, Refusal
from ottla.quorum.ledger import LogLedger
from ottla.quorum.raft import Raft, RaftSettings
from ottla.quorum.voters import BOOTSTRAP_OFFSET, QuorumRecords, Voter, VoterHistory, VoterSet

pytestmark = pytest.mark.slow

SEEDS = range(3)
ONCE_FAILED = [(102, 3)]
"""A leader removed itself and died before the other voter had the record: then neither could be elected."""


def grown(seed: int, nodes: int) -> Simulation:
    """Return a quorum that node 1 has founded and that all other nodes have joined."""
    simulation = Simulation(seed, nodes, dynamic=True)
    simulation.run(2000 + 6000 * nodes)
    assert set(simulation.present_voters().ids) == set(simulation.voters)
    return simulation


@pytest.mark.parametrize("seed", SEEDS)
def test_one_node_grows_to_three_that_survive_its_loss(seed: int) -> None:
    simulation = grown(seed, 3)
    before = len(simulation.committed)
    simulation.kill(1)
    simulation.run(10_000)
    assert simulation.leader() in (2, 3)
    assert len(simulation.committed) > before


@pytest.mark.parametrize("seed", SEEDS)
def test_a_leader_that_is_removed_resigns_when_that_is_committed(seed: int) -> None:
    simulation = grown(seed, 3)
    leader = simulation.leader()
    assert leader is not None
    simulation.leave(leader)
    token = simulation.remove(leader)
    simulation.run(8000)
    assert simulation.outcomes[token].refusal is None
    assert simulation.leader() not in (None, leader)
    assert leader not in simulation.present_voters().ids
    simulation.run(3000, produce=False)
    assert simulation.nodes[leader].seen_high_watermark == len(simulation.committed), "it goes on as an observer"


@pytest.mark.parametrize(
    ("seed", "nodes"), [(1, 3), (2, 3), (3, 5), pytest.param(4, 5, marks=pytest.mark.soak), *ONCE_FAILED]
)
def test_faults_during_changes_never_break_the_log(seed: int, nodes: int) -> None:
    simulation = grown(seed, nodes)
    rng = simulation.rng
    down: set[int] = set()
    for _ in range(16):
        simulation.loss = rng.choice((0.0, 0.05, 0.2))
        victim = rng.choice(simulation.voters)
        match rng.randrange(5):
            case 0:
                simulation.split(rng.sample(simulation.voters, rng.randint(1, nodes // 2)))
            case 1:
                simulation.cut = set()
            case 2 if victim not in down:
                simulation.kill(victim)
                down.add(victim)
            case 3:
                # It joins again by itself.
                simulation.remove(victim)
            case _:
                for node_id in down:
                    simulation.boot(node_id)
                down.clear()
        simulation.run(rng.randint(200, 4000))
    simulation.cut, simulation.loss = set(), 0.0
    for node_id in down:
        simulation.boot(node_id)
    before = len(simulation.committed)
    simulation.run(20_000 + 6000 * nodes)
    assert len(simulation.committed) > before, "a healed quorum goes on"
    assert set(simulation.present_voters().ids) == set(simulation.voters), "all nodes have joined again"
    simulation.run(3000, produce=False)
    assert {node.seen_high_watermark for node in simulation.nodes.values()} == {len(simulation.committed)}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_node_that_lost_its_disk_takes_the_place_of_its_former_self(seed: int) -> None:
    simulation = grown(seed, 3)
    for victim in simulation.voters:
        former = simulation.nodes[victim].disk.directory_id
        simulation.lose_disk(victim)
        simulation.run(simulation.rng.randint(0, 8000))
        simulation.boot(victim)
        simulation.run(25_000)
        present = simulation.present_voters()
        assert set(present.ids) == set(simulation.voters)
        assert not present.has(victim, former)


def test_a_leader_without_a_listener_takes_no_other_voters() -> None:
    own, other = (Voter(node_id=number, directory_id=Uuid(bytes([number]) * 16), highest=1) for number in (1, 2))
    records = QuorumRecords(kraft_version=1, voters=VoterSet((own,)))
    raft = Raft(
        RaftSettings(node_id=1, directory_id=own.directory_id),
        LogLedger(),
        QuorumState(),
        rng=Random(1),
        history=VoterHistory(entries=[(BOOTSTRAP_OFFSET, records)]),
    )
    raft.start(0)
    raft.step(events.LogFlushed(end_offset=raft.ledger.end_offset), 1)
    effects = raft.step(events.AddVoterRequested(token=5, voter=other), 2)
    (answer,) = effects.send
    assert isinstance(answer, AnswerVoterChange)
    assert answer.refusal is Refusal.INVALID_REQUEST
    assert "controller.quorum.bootstrap.servers" in str(answer.message)
