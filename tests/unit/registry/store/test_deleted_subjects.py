"""A soft-deleted subject exists only for requests with ``deleted``. Covers: registry/store/subjects."""

import pytest

from ottla.registry.errors import RegistryError
from ottla.registry.store.subjects import Draft, Subjects

REGISTERED, OTHER = Draft(text='"int"'), Draft(text='"long"')


@pytest.mark.parametrize("by_version", [False, True])
def test_a_lookup_finds_no_subject(by_version: bool) -> None:
    subjects = Subjects()
    for record in subjects.register("s", REGISTERED).records:
        subjects.apply(record, 0)
    if by_version:
        deletion = subjects.delete_version("s", "1", permanent=False).records
    else:
        deletion = subjects.delete_subject("s", permanent=False).records
    for record in deletion:
        subjects.apply(record, 0)

    for draft, deleted, code in ((REGISTERED, False, 40401), (OTHER, False, 40401), (OTHER, True, 40403)):
        with pytest.raises(RegistryError) as caught:
            subjects.find("s", draft, deleted=deleted)
        assert caught.value.code == code
    assert subjects.find("s", REGISTERED, deleted=True).version == 1
