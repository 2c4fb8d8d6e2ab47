"""Records through pipes: formats that lose nothing, places to begin and end, filters, groups."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from harness import clusters
from harness.processes import wait_until
from ottla.client.sync import Producer

if TYPE_CHECKING:
    from harness.command import Ottla

ODD = [
    {"key": "k", "value": "v", "headers": [["h", "1"], ["h", None], ["empty", ""]], "timestamp": 1_700_000_000_000},
    {"key": None, "value": None, "headers": [], "timestamp": 1_700_000_000_001},
    {"key": "", "value": "", "headers": [["", "x"]], "timestamp": 1_700_000_000_002},
    {"key": {"base64": "/wD+"}, "value": {"base64": "gIGC"}, "headers": [["b", {"base64": "/w=="}]]},
    {"key": "ключ", "value": 'line\nbreak\u2028 "quoted" \\ \u0000', "headers": [["ü", "ß"]]},
]


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_json_goes_round_byte_for_byte(ottla: Ottla, codec: str) -> None:
    source, copy = ottla.topic("-p", "2"), ottla.topic("-p", "2")
    ottla("produce", source, "-f", "json", "-p", "1", "-z", codec, stdin="\n".join(map(json.dumps, ODD)).encode())
    first = ottla("consume", source, "-e", "-f", "json").stdout
    ottla("produce", copy, "-f", "json", "--keep-partitions", stdin=first)
    again = ottla("consume", copy, "-e", "-f", "json").stdout
    assert again.replace(copy.encode(), source.encode()) == first
    lines = [json.loads(line) for line in first.splitlines()]
    assert [line["partition"] for line in lines] == [1] * len(ODD)
    for line, sent in zip(lines, ODD, strict=True):
        assert {name: line[name] for name in sent} == sent


def test_the_copy_in_the_help_keeps_partitions_and_omits_aborted_records(ottla: Ottla) -> None:
    topics = {"a": ottla.topic("-p", "2"), "b": ottla.topic("-p", "2")}
    with Producer(ottla.bootstrap, transactional_id=topics["a"]) as producer:
        for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
            producer.begin_transaction()
            for partition in (0, 1):
                producer.send(topics["a"], value, key=b"k", partition=partition)
            producer.flush()
            end()

    def committed(topic: str) -> list[bytes]:
        shown = ottla("consume", topic, "-e", "--isolation", "read_committed", "-f", "%p %v\\n")
        return sorted(shown.stdout.splitlines())

    expected = [b"0 committed", b"1 committed"]
    wait_until(lambda: committed(topics["a"]) == expected, seconds=60, what="the commit markers")
    examples = ottla("produce", "--help").stdout.decode().replace("|\n", "|").splitlines()
    (pipeline,) = (line for line in examples if line.strip().startswith("ottla consume a"))
    output = b""
    for command in pipeline.split("|"):
        output = ottla(
            *(topics.get(word, word) for word in shlex.split(command, comments=True)[1:]), stdin=output
        ).stdout
    assert committed(topics["b"]) == expected


def test_templates_both_ways(ottla: Ottla) -> None:
    topic = ottla.topic()
    ottla("produce", topic, "-f", "%T|%k{hex}|%h|%v", stdin=b"1000|6b31|a=1,b=2|v|1\n2000||| \n")
    shown = ottla("consume", topic, "-e", "-f", "%o %T{iso} %k %H %v{base64} %v{json}\\n").stdout
    assert shown == b'0 1970-01-01T00:00:01.000Z k1 2 dnwx "v|1"\n1 1970-01-01T00:00:02.000Z  0 IA== " "\n'
    assert b"line 1" in ottla("produce", topic, "-f", "%k:%v", stdin=b"none\n", code=1).stderr
    assert b"needs a separator before it" in ottla("produce", topic, "-f", "%k%v", code=2).stderr


def test_tombstones_times_and_headers(ottla: Ottla) -> None:
    topic = ottla.topic()
    ottla("produce", topic, "-K", ":", "-Z", "--timestamp", "7", "-H", "a=1", "-H", "a=2", stdin=b"k:\nk:v\n")
    lines = [json.loads(line) for line in ottla("consume", topic, "-e", "-f", "json").stdout.splitlines()]
    assert [(line["value"], line["timestamp"]) for line in lines] == [(None, 7), ("v", 7)]
    assert lines[0]["headers"] == [["a", "1"], ["a", "2"]]


@pytest.mark.parametrize(
    ("offset", "shown"),
    [
        ("start", "0123456789"),
        ("end", ""),
        ("7", "789"),
        ("-2", "89"),
        ("+8", "89"),
        ("2:5", "234"),
        (":2", "01"),
        ("-3:end", "789"),
        ("+1:-7", "12"),
        ("@1000004", "456789"),
        ("@1000002:1000004", "23"),
        ("@-1h", ""),
        ("99:100", ""),
    ],
)
def test_where_to_begin_and_end(ottla: Ottla, numbered: str, offset: str, shown: str) -> None:
    assert ottla("consume", numbered, "-o", offset, "-e", "-f", "%v").stdout.decode() == shown


@pytest.fixture(scope="module")
def numbered_topics() -> dict[str, str]:
    return {}


@pytest.fixture
def numbered(ottla: Ottla, numbered_topics: dict[str, str]) -> str:
    """A topic with the digits, their times 1000000 and on."""
    if "numbered" not in numbered_topics:
        topic = numbered_topics["numbered"] = ottla.topic()
        ottla("produce", topic, "-f", "%v@%T", stdin=b"".join(b"%d@%d\n" % (n, 1_000_000 + n) for n in range(10)))
    return numbered_topics["numbered"]


def test_filters(ottla: Ottla) -> None:
    topic = ottla.topic()
    lines = [
        {"key": "user-1", "value": "apple", "headers": [["kind", "fruit"]]},
        {"key": "user-2", "value": "axe", "headers": [["kind", "tool"]]},
        {"key": None, "value": None},
    ]
    ottla("produce", topic, "-f", "json", stdin="\n".join(map(json.dumps, lines)).encode())

    def found(*options: str) -> bytes:
        return ottla("consume", topic, "-e", *options).stdout

    assert found("--key", "user-*") == b"apple\naxe\n"
    assert found("--key", "*1") == b"apple\n"
    assert found("--value", "~^ax") == b"axe\n"
    assert found("--header", "kind=f*") == b"apple\n"
    assert found("--header", "kind", "--value", "a?e") == b"axe\n"
    assert found("--key", "*", "-n", "1") == b"apple\n"
    assert b"regular expression" in ottla("consume", topic, "--key", "~(", code=2).stderr
    latest = ottla("consume", topic, "--key", "user-1", "--latest")
    assert latest.stdout == b"apple\n"
    assert f"scanning for the key: {topic} has no key index" in latest.stderr.decode()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_as_a_member_of_a_group(ottla: Ottla, unique: Callable[[str], str], protocol: str) -> None:
    topic, group = ottla.topic("-p", "2"), unique("group")
    options = ("-g", group, "--group-protocol", protocol, "-e")
    ottla("produce", topic, "-p", "0", stdin=b"a\nb\n")
    ottla("produce", topic, "-p", "1", stdin=b"c\n")
    assert sorted(ottla("consume", topic, *options, "--no-commit").stdout.split()) == [b"a", b"b", b"c"]
    assert sorted(ottla("consume", topic, *options).stdout.split()) == [b"a", b"b", b"c"]
    ottla("produce", topic, "-p", "1", stdin=b"d\n")
    assert ottla("consume", topic, *options).stdout == b"d\n"
    (described,) = ottla.json("group", "describe", group)
    assert (described["lag"], described["type"]) == (0, protocol)
    assert ottla("consume", topic, "-g", group, "-o", "5", code=2)


def test_many_topics_and_rates(ottla: Ottla) -> None:
    one, two = ottla.topic(), ottla.topic()
    ottla("produce", one, stdin=b"1\n")
    said = ottla("produce", two, "--rate", "50", stdin=b"2\n" * 20).stderr
    assert b"sent 20 records" in said
    done = ottla("consume", one, two, "-e", "--rate", "-f", "%t\n")
    assert sorted(set(done.stdout.split())) == sorted((one.encode(), two.encode()))
    assert b"read 21 records" in done.stderr


def test_a_group_commits_what_was_printed_and_no_more(ottla: Ottla) -> None:
    topic = ottla.topic()
    ottla("produce", topic, stdin=b"".join(b"%d\n" % number for number in range(100)))
    member = ("consume", topic, "-g", topic)
    assert ottla(*member, "-n", "3").stdout.split() == [b"0", b"1", b"2"]
    assert ottla(*member, "-n", "2", "--value", "*0").stdout.split() == [b"10", b"20"]
    assert ottla(*member, "-n", "1").stdout.split() == [b"21"]
    assert ottla(*member, "-e").stdout.split() == [b"%d" % number for number in range(22, 100)]


def test_consume_ends_when_its_reader_has_gone(ottla: Ottla) -> None:
    topic = ottla.topic()
    ottla("produce", topic, stdin=b"a\nb\n")
    command = [*clusters.ottla_command(), "consume", topic]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=ottla.environment) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"a\n"
        process.stdout.close()
        assert process.wait(30) == 128 + signal.SIGPIPE


def test_a_copy_says_when_it_commits_aborted_records_or_moves_records(ottla: Ottla, tmp_path: Path) -> None:
    source, other = ottla.topic("-p", "2"), ottla.topic("-p", "2")
    with Producer(ottla.bootstrap, transactional_id=source) as producer:
        for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
            producer.begin_transaction()
            for partition in (0, 1):
                producer.send(source, value, key=b"k", partition=partition)
            producer.flush()
            end()
        # A producer's next transaction begins only after the markers of its last one.
        producer.begin_transaction()
        producer.send(source, b"open", partition=0)
        lines = ottla("consume", source, "-e", "-f", "json")
        assert f"open transaction in {source}-0;".encode() in lines.stderr
        producer.abort_transaction()
    assert [json.loads(line)["value"] for line in lines.stdout.splitlines()] == ["committed"] * 2
    plain = ottla("consume", source, "-e")
    assert b"aborted" in plain.stdout
    assert b"--isolation read_committed" in plain.stderr
    assert b"--keep-partitions prevents" in ottla("produce", other, "-f", "json", stdin=lines.stdout).stderr
    (tmp_path / "own").write_bytes(lines.stdout)
    (tmp_path / "foreign").write_text('{"topic": "wider", "partition": 7, "offset": 0, "key": "k", "value": "by key"}')
    ottla("produce", source, "-f", "json", "-H", "copy=1", str(tmp_path / "own"), str(tmp_path / "foreign"))
    returned = ottla("consume", source, "-e", "--header", "copy", "-f", "%p %v\\n")
    assert sorted(returned.stdout.splitlines()) == [b"0 by key", b"0 committed", b"1 committed"]
