"""`ottla quota` as a process."""

from __future__ import annotations

from harness import names
from harness.command import Ottla
from harness.processes import wait_until


def test_set_list_and_unset(ottla: Ottla) -> None:
    user = names.unique("user")
    entity = ("--user", user, "--default-client-id")

    def wait_for(expected: list[dict[str, object]]) -> None:
        wait_until(lambda: ottla.json("quota", "list", "--user", user) == expected, seconds=30, what="the quotas")

    ottla("quota", "set", *entity, "--dry-run", "consumer_byte_rate=1")
    ottla("quota", "set", *entity, "producer_byte_rate=1e6")
    wait_for([{"entity": {"user": user, "client-id": None}, "key": "producer_byte_rate", "value": 1e6}])
    assert b"greater than 0" in ottla("quota", "set", *entity, "producer_byte_rate=0", code=1).stderr
    assert b"the keys are" in ottla("quota", "unset", *entity, "producer_rate", code=2).stderr
    assert b"name an entity" in ottla("quota", "set", "producer_byte_rate=1", code=2).stderr
    ottla("quota", "unset", *entity, "producer_byte_rate")
    wait_for([])


def test_explain_shows_the_most_specific_entity_of_each_key(ottla: Ottla) -> None:
    user, client_id = names.unique("user"), names.unique("client")
    ottla("quota", "set", "--client-id", client_id, "producer_byte_rate=1e6", "consumer_byte_rate=2e6")
    ottla("quota", "set", "--user", user, "producer_byte_rate=3e6")
    expected = [
        {"entity": {"client-id": client_id}, "key": "consumer_byte_rate", "value": 2e6},
        {"entity": {"user": user}, "key": "producer_byte_rate", "value": 3e6},
    ]
    wait_until(lambda: ottla.json("quota", "explain", user, client_id) == expected, seconds=30, what="the quotas")
