"""The name of a serde, which messages show and by which a global table recognizes its local state."""

from ottla.formats import serde_of


def test_a_union_is_named_by_its_members() -> None:
    assert serde_of(list[int] | None).name == "list[int] | None"
