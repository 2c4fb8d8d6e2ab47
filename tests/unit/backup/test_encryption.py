"""Encrypted backups in a directory: what the bucket reveals, which keys open them, and what an alteration causes."""

import asyncio
import base64
import json
import shutil
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

pytest.importorskip("cryptography")

from click.testing import CliRunner

from harness import seeds
from harness.built_backups import BuiltBackup
from ottla.backup import encryption
from ottla.backup.errors import BackupError, DamageError
from ottla.backup.layout import Entry, Slice, entry_name
from ottla.backup.store import BackupStore, open_store
from ottla.backup.user_key import key_from_config, key_from_file
from ottla.cli.commands.backup import command
from ottla.records.crc import crc32c
from ottla.runtime.buckets import directory

KEY = b"correct horse battery staple"
SEGMENT = encryption.SEGMENT_BYTES
STORED_SEGMENT = SEGMENT + 28


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encryption, "SCRYPT_COST", 1)
    monkeypatch.setattr(directory, "sync_fully", lambda _: None)
    monkeypatch.setattr(directory, "sync_directory", lambda _: None)


def opened(path: Path, key: bytes | None = KEY) -> closing[BackupStore]:
    return closing(open_store(str(path), key=key))


def part(data: bytes, start: int, end: int) -> Slice:
    place = {"position": start, "size": end - start, "crc32c": crc32c(data[start:end])}
    return Slice(log_id=0, start_offset=0, end_offset=1, chunk="a", **place)


def files(path: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in path.rglob("*") if file.is_file()}


async def built(path: Path, key: bytes | None = KEY) -> BuiltBackup:
    backup = BuiltBackup(path, key=key)
    backup.topic("salaries", {"retention.ms": "123456789"}).append([(b"carol", b"confidential")])
    await backup.write()
    return backup


async def test_any_range_of_a_chunk_is_read_back(tmp_path: Path) -> None:
    rng = Random(seeds.seed())
    with opened(tmp_path) as store:
        for size in (1, SEGMENT, 2 * SEGMENT + 1, rng.randrange(2, 4 * SEGMENT)):
            data = rng.randbytes(size)
            await store.put_chunk("a", data)
            edges = {0, size, SEGMENT - 1, SEGMENT, SEGMENT + 1, rng.randrange(size), rng.randrange(size)}
            for start, end in [(start, end) for start in edges for end in edges if start < end <= size]:
                assert await store.read_slice(part(data, start, end)) == data[start:end]


async def test_each_alteration_of_a_chunk_is_damage(tmp_path: Path) -> None:
    # Equal segments, so that no checksum of a slice can notice their exchange.
    data = b"x" * 2 * SEGMENT
    chunk = tmp_path / "chunks/a"
    with opened(tmp_path) as store, opened(tmp_path / "other") as other:
        await store.put_chunk("a", data)
        await store.put_chunk("b", data)
        await other.put_chunk("a", data)
        stored = chunk.read_bytes()
        position = Random(seeds.seed()).randrange(len(stored))
        for altered in (
            stored[:position] + bytes([stored[position] ^ 1]) + stored[position + 1 :],
            stored[STORED_SEGMENT:] + stored[:STORED_SEGMENT],
            stored[:STORED_SEGMENT],
            stored[: STORED_SEGMENT + 5],
            stored[:-1],
            (tmp_path / "chunks/b").read_bytes(),
            (tmp_path / "other/chunks/a").read_bytes(),
            data,
        ):
            chunk.write_bytes(altered)
            with pytest.raises(DamageError, match="chunks/a is damaged"):
                await store.read_slice(part(data, 0, len(data)))


async def test_an_entry_cannot_be_renamed_or_replaced_by_plain_text(tmp_path: Path) -> None:
    await built(tmp_path / "plain", key=None)
    vault = tmp_path / "vault"
    await built(vault)
    shutil.copy(vault / entry_name(1), vault / entry_name(2))
    shutil.copy(tmp_path / "plain" / entry_name(1), vault / entry_name(1))
    with opened(vault) as store:
        with pytest.raises(DamageError, match="fails authentication"):
            await store.read_entry(2)
        with pytest.raises(DamageError, match="it is not encrypted"):
            await store.read_entry(1)


async def test_the_bucket_reveals_nothing_and_releases_refuse_it(tmp_path: Path) -> None:
    await built(tmp_path)
    for file, data in files(tmp_path).items():
        if file.suffix == ".json":
            content = json.loads(data)["content"]
            assert content["version"] != 1, "0.4.0 would take it for a damaged entry"
            assert content.keys() <= {"version", "key_id", "ciphertext", "salt", "scrypt_cost"}
            data += base64.b64decode(content["ciphertext"])  # noqa: PLW2901
        assert not any(text in data for text in (b"salaries", b"123456789", b"carol", b"confidential", b"source", KEY))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("written", "given", "message"),
    [(KEY, None, "is encrypted"), (KEY, b"another", "the key is wrong"), (None, KEY, "is not encrypted")],
)
def test_no_command_proceeds_with_a_key_that_does_not_fit(
    tmp_path: Path, written: bytes | None, given: bytes | None, message: str
) -> None:
    asyncio.run(built(tmp_path / "vault", written))
    (tmp_path / "key").write_bytes(given or b"unused")
    key = [] if given is None else ["--key-file", str(tmp_path / "key")]
    further = {
        "restore": ["--data", str(tmp_path / "data")],
        "change-key": ["--new-key-file", str(tmp_path / "key")],
        "prune": ["--keep", "1", "--yes"],
    }
    before = files(tmp_path)
    # Those that need a cluster first are in `test_create.py`, and `forget` does not open the backup.
    offline = [
        name for name, found in command.commands.items() if not any("-b" in option.opts for option in found.params)
    ]
    assert len(offline) >= 5
    for name in offline:
        result = CliRunner().invoke(command, [name, str(tmp_path / "vault"), *key, *further.get(name, [])])
        expected = "give the present key" if name == "change-key" and not key else message
        assert expected in f"{result.exception} {result.output}", name
        assert files(tmp_path) == before


async def test_only_the_new_key_opens_a_backup_after_a_change(tmp_path: Path) -> None:
    backup = await built(tmp_path / "vault")
    with opened(backup.directory) as store:
        await store.change_key(b"new")
    with pytest.raises(BackupError, match="the key is wrong"):
        await backup.restore(tmp_path / "data")
    backup.key = b"new"
    assert (await backup.restore(tmp_path / "data")).topics == 1
    shutil.rmtree(backup.directory / "keys")
    with pytest.raises(BackupError, match="keys is missing"):
        await backup.restore(tmp_path / "again")


async def test_the_loser_of_two_first_runs_takes_the_data_key_of_the_winner(tmp_path: Path) -> None:
    with opened(tmp_path) as winner, opened(tmp_path) as loser, opened(tmp_path) as reader:
        assert await winner.append_entry(Entry(number=1, entry_id="a", cluster_id="c", is_base=True))
        assert not await loser.append_entry(Entry(number=1, entry_id="b", cluster_id="c", is_base=True))
        await loser.put_chunk("a", b"data")
        await reader.read_journal()
        assert await reader.read_slice(part(b"data", 0, 4)) == b"data"


async def test_a_running_writer_stores_its_key_again_in_a_location_that_was_emptied(tmp_path: Path) -> None:
    vault = tmp_path / "vault"
    with opened(vault) as writer, opened(vault) as reader:
        assert await writer.append_entry(Entry(number=1, entry_id="a", cluster_id="c", is_base=True))
        shutil.rmtree(vault)
        assert await writer.append_entry(Entry(number=1, entry_id="b", cluster_id="c", is_base=True))
        assert (await reader.read_journal()).newest.entry_id == "b"


def test_the_same_text_is_the_same_key_from_every_source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "secret"
    config = tmp_path / "key.properties"
    providers = "config.providers=p\nconfig.providers.p.class="
    text = "pässphrase mit Leerzeichen"
    for data in (text.encode(), f"{text}\n".encode(), f"{text}\r\n".encode("utf-8-sig")):
        file.write_bytes(data)
        config.write_text(f"{providers}DirectoryConfigProvider\nencryption.key=${{p:{tmp_path}:secret}}\n")
        assert key_from_file(str(file)) == key_from_config(str(config)) == text.encode()
    file.write_bytes(f"{text}\r\n".encode("utf-16"))
    monkeypatch.setenv("BACKUP_KEY", text)
    config.write_text(f"{providers}EnvVarConfigProvider\nencryption.key=${{p:BACKUP_KEY}}\n")
    assert key_from_file(str(file)) == key_from_config(str(config)) == text.encode()
    file.write_bytes(b"\x80binary\n")
    assert key_from_file(str(file)) == b"\x80binary\n"


@pytest.mark.parametrize(
    ("option", "content", "message"),
    [
        ("--key-file", None, "cannot be read"),
        ("--key-file", " \r\n", "the key is empty"),
        ("--key-config", "hunter2", "must have encryption.key"),
        ("--key-config", "encryption.key=${vault:name}", "there is no config provider 'vault'"),
    ],
)
def test_an_unusable_key_is_refused_and_not_shown(
    tmp_path: Path, option: str, content: str | None, message: str
) -> None:
    if content is not None:
        (tmp_path / "hunter2").write_text(content)
    result = CliRunner().invoke(command, ["list", "vault", option, str(tmp_path / "hunter2")])
    assert (result.exit_code, message in result.output, "hunter2" in result.output) == (2, True, False)
