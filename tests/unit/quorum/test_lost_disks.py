"""Configured voters that lose their disks. The simulation asserts that committed records never change."""

import pytest

from harness.quorum_simulation import Simulation

SEEDS = range(4)
ELECTIONS_MS = 10_000
"""Time for several rounds of elections."""


def with_lagging_voter(seed: int) -> tuple[Simulation, int, int, int]:
    """Return a stopped quorum, its leader, the follower that has all committed records, and one that lacks some."""
    simulation = Simulation(seed, 3)
    simulation.run(3000)
    leader = simulation.leader()
    assert leader is not None
    follower, lagging = (voter for voter in simulation.voters if voter != leader)
    simulation.kill(lagging)
    simulation.run(1000)
    assert len(simulation.nodes[lagging].disk.entries) < len(simulation.committed)
    simulation.kill(leader)
    simulation.kill(follower)
    simulation.run(500)
    return simulation, leader, follower, lagging


def assert_recovers(simulation: Simulation) -> None:
    before = len(simulation.committed)
    simulation.run(ELECTIONS_MS)
    simulation.run(2000, produce=False)
    assert len(simulation.committed) > before
    for node in simulation.nodes.values():
        assert node.disk.entries[:before] == simulation.committed[:before]
        assert not node.disk.state.catching_up


@pytest.mark.parametrize("seed", SEEDS)
def test_a_wiped_voter_does_not_elect_one_that_lacks_committed_records(seed: int) -> None:
    simulation, leader, follower, lagging = with_lagging_voter(seed)
    simulation.lose_disk(follower)
    simulation.boot(follower)
    simulation.boot(lagging)
    simulation.run(ELECTIONS_MS)
    assert simulation.leader() is None
    simulation.boot(leader)
    assert_recovers(simulation)


@pytest.mark.parametrize("seed", SEEDS)
def test_two_wiped_voters_wait_for_the_third(seed: int) -> None:
    simulation, leader, *wiped = with_lagging_voter(seed)
    for voter in wiped:
        simulation.lose_disk(voter)
        simulation.boot(voter)
    simulation.run(ELECTIONS_MS)
    assert simulation.leader() is None
    simulation.boot(leader)
    assert_recovers(simulation)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_wiped_voter_votes_again_when_it_has_caught_up(seed: int) -> None:
    simulation, leader, follower, lagging = with_lagging_voter(seed)
    simulation.lose_disk(leader)
    for voter in simulation.voters:
        simulation.boot(voter)
    assert_recovers(simulation)
    simulation.kill(follower)
    simulation.run(ELECTIONS_MS)
    assert simulation.leader() in (leader, lagging)


def test_a_restart_with_a_part_of_the_log_is_still_catching_up() -> None:
    simulation, leader, follower, lagging = with_lagging_voter(0)
    simulation.lose_disk(follower)
    simulation.boot(follower)
    simulation.boot(leader)
    simulation.boot(lagging)
    disk = simulation.nodes[follower].disk
    while not disk.entries:
        simulation.run(1, produce=False)
    assert disk.state.catching_up
    simulation.kill(follower)
    simulation.boot(follower)
    raft = simulation.nodes[follower].raft
    assert raft is not None
    assert raft.is_catching_up
