"""What instances say in their group, as Confluent's do. Covers: registry/cluster/group_protocol."""

from ottla.registry.cluster.group_protocol import (
    Assignment,
    Identity,
    choose,
    read_assignment,
    read_identity,
    write_message,
)

ONE, OTHER = Identity(host="a", port=8081), Identity(host="b", port=8081)


def test_messages_are_confluents() -> None:
    one = b'{"version":1,"host":"a","port":8081,"master_eligibility":true,"scheme":"http"}'
    assert write_message(ONE) == one
    assert read_identity(one.replace(b"}", b',"leader":false}')) == ONE
    assignment = Assignment(primary="m-1", identity=ONE)
    text = b'{"version":1,"error":0,"master":"m-1","master_identity":%s}' % one
    assert write_message(assignment) == text
    assert read_assignment(text) == assignment
    assert write_message(Assignment()) == b'{"version":1,"error":0}'


def test_the_eligible_instance_with_the_smallest_address_writes() -> None:
    assert choose({"x": OTHER, "y": ONE}) == Assignment(primary="y", identity=ONE)
    reader = Identity(host="a", port=8081, eligible=False)
    assert choose({"x": OTHER, "y": reader}).primary == "x"
    assert choose({"y": reader}).primary is None
    assert choose({"x": ONE, "y": ONE}).error == 1
