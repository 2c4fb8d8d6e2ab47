"""Lines as editors, spreadsheets and pipes hand them over."""

from __future__ import annotations

import asyncio
import codecs
import os
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

from ottla.cli.options import Failure
from ottla.cli.records.files.reading import Input
from ottla.cli.records.lines import Chunk

TEXT = "ann,Käse\nbob,tea and rice\n"
LINES = [line.encode() for line in TEXT.splitlines()]


def read(*paths: Path, raw: bool = False) -> list[Chunk]:
    async def run() -> list[Chunk]:
        return [chunk async for chunk in Input(list(map(str, paths)), raw=raw).chunks()]

    return asyncio.run(run())


def lines_of(content: bytes, path: Path, *, raw: bool = False) -> list[bytes]:
    path.write_bytes(content)
    return [line for chunk in read(path, raw=raw) for line in chunk.lines]


@pytest.mark.parametrize(
    "content",
    [
        TEXT.encode(),
        TEXT.rstrip("\n").encode(),
        TEXT.encode("utf-8-sig"),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\n", "\r\n", 1).encode(),
        TEXT.encode("utf-16"),
        codecs.BOM_UTF16_BE + TEXT.replace("\n", "\r\n").encode("utf-16-be"),
    ],
    ids=["plain", "no last end", "mark", "CR LF", "mixed", "UTF-16", "UTF-16 big end first"],
)
def test_the_same_text_saved_by_different_programs_has_the_same_lines(tmp_path: Path, content: bytes) -> None:
    assert lines_of(content, tmp_path / "file") == LINES


def test_text_in_latin_1_and_other_bytes_stay_as_they_are(tmp_path: Path) -> None:
    content = [TEXT.splitlines()[0].encode("latin-1"), b"\xff\0\x80", b"a\rb", b"", b" "]
    assert lines_of(b"\n".join(content), tmp_path / "file") == content


def test_raw_keeps_every_byte_but_the_line_feed(tmp_path: Path) -> None:
    content = codecs.BOM_UTF8 + b"a\r\nb\r"
    assert lines_of(content, tmp_path / "file", raw=True) == [codecs.BOM_UTF8 + b"a\r", b"b\r"]
    wide = TEXT.encode("utf-16")
    assert b"\n".join(lines_of(wide, tmp_path / "file", raw=True)) == wide


@pytest.mark.parametrize(
    ("content", "cause"),
    [(TEXT.encode("utf-16-le"), "looks like UTF-16"), (codecs.BOM_UTF16_LE + b"\x00\xd8a\x00", "but is not UTF-16")],
)
def test_what_cannot_be_decoded_is_named(tmp_path: Path, content: bytes, cause: str) -> None:
    with pytest.raises(Failure, match=cause) as caught:
        lines_of(content, tmp_path / "notes.txt")
    assert "notes.txt" in caught.value.message
    assert "--raw" in str(caught.value.fix)


def test_a_file_with_old_line_ends_is_one_record_and_a_note_says_so(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert lines_of(b"a\rb\r", tmp_path / "old.txt") == [b"a\rb\r"]
    assert "old.txt has CR, but no LF" in capsys.readouterr().err
    assert lines_of(b"a\rb\r", tmp_path / "old.txt", raw=True) == [b"a\rb\r"]
    assert not capsys.readouterr().err


def test_chunks_know_their_file_and_their_first_line(tmp_path: Path) -> None:
    one, two = tmp_path / "one", tmp_path / "two"
    one.write_bytes(b"a\nb\nc")
    two.write_bytes(b"d\n")
    assert read(one, two) == [
        Chunk([b"a", b"b"], 5, f"{one}, ", 0),
        Chunk([b"c"], 0, f"{one}, ", 2),
        Chunk([b"d"], 2, f"{two}, ", 0),
    ]


def through_a_pipe(pieces: Iterable[bytes], monkeypatch: pytest.MonkeyPatch, *, stop: bool = False) -> list[bytes]:
    """What comes out of stdin when it is written piece by piece, and stopped instead of closed if asked."""

    async def run() -> list[bytes]:
        reading, writing = os.pipe()
        with os.fdopen(reading) as stdin:
            monkeypatch.setattr(sys, "stdin", stdin)
            source = Input(())

            async def write() -> None:
                for piece in pieces:
                    os.write(writing, piece)
                    for _ in range(5):
                        await asyncio.sleep(0)
                if stop:
                    source.stop()
                else:
                    os.close(writing)

            writer = asyncio.create_task(write())
            lines = [line async for chunk in source.chunks() for line in chunk.lines]
            await writer
        if stop:
            os.close(writing)
        return lines

    return asyncio.run(run())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_marks_line_ends_and_letters_may_be_torn_apart(monkeypatch: pytest.MonkeyPatch, encoding: str) -> None:
    content = TEXT.replace("\n", "\r\n").encode(encoding)
    assert through_a_pipe((content[i : i + 1] for i in range(len(content))), monkeypatch) == LINES


def test_what_is_shorter_than_a_mark_is_not_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    assert through_a_pipe([b"\xef"], monkeypatch) == [b"\xef"]


def test_a_stop_ends_the_input_before_the_line_that_is_not_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    assert through_a_pipe([b"a\n", b"b"], monkeypatch, stop=True) == [b"a"]
