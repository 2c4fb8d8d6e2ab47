"""A ``PackedDict`` behaves as a dictionary, whenever it is packed."""

from collections.abc import Iterator
from random import Random

import pytest

from ottla.model import packed_dict
from ottla.model.packed_dict import PackedDict


def export(value: list[str]) -> bytes:
    return bytes([len(value), ord(value[-1][-1])])


@pytest.mark.parametrize("seed", range(4))
def test_it_agrees_with_a_dictionary(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packed_dict, "PAGE_ROWS_MAX", 4)
    random = Random(seed)
    packed: PackedDict[str, list[str]] = PackedDict(tuple, lambda _, row: list(row), export=export)
    interrupted: list[Iterator[int]] = [iter(()), iter(())]
    plain: dict[str, list[str]] = {}
    for step in range(1500):
        key = f"k{random.randrange(60)}"
        word = random.choice(("a", "é", "\udc80")) + str(step % 5)
        match random.choice(("set", "set", "change", "pop", "pop", "peek", "pack", "scan", "step", "step")):
            case "set":
                packed[key] = [word]
                plain[key] = [word]
            case "change" if key in plain:
                packed[key].append(word)
                plain[key].append(word)
            case "pop":
                assert packed.pop(key) == plain.pop(key, None)
            case "pack":
                list(packed.pack(lambda _, value: len(value) != 2))
                assert all(len(value) == 2 for value in packed.objects.values())
            case "step":
                which = random.randrange(2)
                if next(interrupted[which], None) is None:
                    interrupted[which] = packed.pack(lambda _, value: len(value) != 2)
            case "scan":
                assert sorted(packed.items()) == sorted(plain.items())
                assert sorted(packed.scan()) == sorted(plain.values())
                assert sorted(packed.exported()) == sorted(b"".join(map(export, plain.values())))
                found = {key for key, _ in packed.items(mentioning=word)}
                assert found >= {key for key, value in plain.items() if word in value}
        assert all(key in packed.objects for key, value in plain.items() if len(value) == 2)
        assert packed.peek(key) == plain.get(key)
        assert (key in packed) == (key in plain)
        assert len(packed) == len(plain)
