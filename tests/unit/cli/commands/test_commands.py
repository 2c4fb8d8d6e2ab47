"""The command as people run it: processes, pipes, signals, exit codes."""

import gzip
import json
import os
import pty
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from ottla.testing import KafkaBroker

OTTLA = [sys.executable, "-c", "from ottla.cli.main import main; main()"]
Run = Callable[..., subprocess.CompletedProcess[bytes]]


@pytest.fixture
def ottla(kafka: KafkaBroker) -> Run:
    """Run a command line against the session's broker."""
    environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap_servers}

    def run(*arguments: str, stdin: bytes = b"", code: int = 0) -> subprocess.CompletedProcess[bytes]:
        done = subprocess.run(
            [*OTTLA, *arguments], input=stdin, capture_output=True, env=environment, timeout=60, check=False
        )
        assert done.returncode == code, (arguments, done.stdout[-500:], done.stderr[-2000:].decode())
        return done

    return run


def test_topic_commands(ottla: Run) -> None:
    done = ottla("topic", "create", "cli-made", "-p", "2", "-c", "retention.ms=5000")
    assert (done.stdout, b"2 partitions" in done.stderr) == (b"", True)
    assert b"TOPIC_ALREADY_EXISTS" in ottla("topic", "create", "cli-made", code=1).stderr
    ottla("topic", "create", "cli-made", "--if-not-exists")
    listed = {one["name"]: one for one in json.loads(ottla("topic", "list", "-o", "json").stdout)}
    assert listed["cli-made"]["partitions"] == 2
    assert b"cli-made" in ottla("topic", "list").stdout
    (described,) = json.loads(ottla("topic", "describe", "cli-made", "-o", "json").stdout)
    assert [one["end_offset"] for one in described["partitions"]] == [0, 0]
    assert {"name": "retention.ms", "value": "5000", "default": False} in described["config"]
    assert b"PARTITION" in ottla("topic", "describe", "cli-made").stdout
    refused = ottla("topic", "delete", "cli-made", code=2).stderr
    assert b"cli-made: 2 partitions, 0 offsets" in refused
    assert b"pass --yes" in refused
    assert b"UNKNOWN_TOPIC_OR_PARTITION" in ottla("topic", "delete", "cli-made", "nix", code=1).stderr
    assert b"cli-made" in ottla("topic", "list").stdout
    said = ottla("topic", "delete", "cli-made", "nix", "--yes", code=1).stderr.decode()
    assert [line.split()[:2] for line in said.splitlines()[-1:]] == [["deleted", "cli-made"]]
    assert "fix: `ottla topic list`" in said
    assert b"fix: `ottla topic list`" in ottla("topic", "describe", "cli-made", code=1).stderr
    wrong = ottla("topic", "create", "x", "-c", "retention.m=1", code=1).stderr
    assert b"retention.m" in wrong


def test_lines_come_back_byte_for_byte(ottla: Run, kafka: KafkaBroker) -> None:
    topic = kafka.topic("cli")
    lines = b"plain\n\nwith \xff bytes\ttab\r\n" + b"x" * 100_000 + b"\nno end"
    ottla("produce", topic, "--raw", stdin=lines)
    assert ottla("consume", topic, "-n", "5").stdout == lines + b"\n"
    assert ottla("consume", topic, "-o", "-2", "-e").stdout == b"x" * 100_000 + b"\nno end\n"
    assert ottla("consume", topic, "-o", "1", "-n", "1", "-f", "%o|%v").stdout == b"1|"
    assert ottla("consume", topic, "-o", "end", "-e").stdout == b""
    assert ottla("consume", topic, "-n", "0").stdout == b""


def test_json_round_trip(ottla: Run, kafka: KafkaBroker) -> None:
    source, copy = kafka.topic("cli"), kafka.topic("cli")
    ottla("produce", source, "-K", ":", "-H", "h=1", stdin=b"k1:v1\nk\xff:v:2\n")
    printed = ottla("consume", source, "-e", "-f", "json").stdout
    ottla("produce", copy, "-f", "json", stdin=printed + b'\n{"value":null}\n')
    again = ottla("consume", copy, "-e", "-f", "json").stdout.splitlines()
    assert b"\n".join(again[:2]).replace(copy.encode(), source.encode()) + b"\n" == printed
    assert json.loads(again[2])["value"] is None
    assert b"line 2" in ottla("produce", copy, "-f", "json", stdin=b'{"value":"x"}\n{\n', code=1).stderr
    assert b"no key separator" in ottla("produce", copy, "-K", "|", stdin=b"a|b\nc\n", code=1).stderr


def test_json_that_is_no_record_is_refused_before_anything_is_sent(ottla: Run, kafka: KafkaBroker) -> None:
    topic = kafka.topic("cli")
    said = ottla("produce", topic, "-f", "json", stdin=b'{"value":"x"}\n{"id":1,"name":"ann"}\n', code=1).stderr
    assert said.splitlines() == [
        b"nothing was sent",
        b"error: line 2: a record needs the field `value`; this object has `id`, `name`",
        b"fix: -f json reads the output of `consume -f json`; to send JSON lines unchanged, omit -f.",
    ]
    assert ottla("consume", topic, "-e").stdout == b""


def test_files_are_sent_in_order_and_named_in_errors(ottla: Run, kafka: KafkaBroker, tmp_path: Path) -> None:
    topic = kafka.topic("cli")
    windows, unix = tmp_path / "windows.csv", tmp_path / "unix.csv"
    windows.write_bytes("1;Käse\r\n2;tea\r\n\r\n".encode("utf-8-sig"))
    unix.write_bytes(b"3;rice")
    ottla("produce", topic, str(windows), "-", str(unix), "-K", ";", stdin=b"0;stdin\n")
    assert ottla("consume", topic, "-e", "-f", "%k=%v ").stdout.decode() == "1=Käse 2=tea 0=stdin 3=rice "
    said = ottla("produce", topic, str(unix), str(windows), "-K", "=", code=1).stderr.decode()
    assert f"{unix}, line 1: no key separator '=' in '3;rice'" in said
    assert b"does not exist" in ottla("produce", topic, "hello", code=2).stderr


def test_wrong_use(ottla: Run) -> None:
    assert b"Did you mean 'topic'" in ottla("topik", code=2).stderr
    ottla("consume", "t", "-o", "x", code=2)
    ottla("consume", "t", "-f", "%z", code=2)
    ottla("topic", "list", "-b", "nonsense:x", code=2)
    ottla("produce", "t", "-k", "a", "-K", "b", code=2)
    done = ottla("topic", "list", "-b", "127.0.0.1:1", code=3)
    assert done.stderr.startswith(b"error: the cluster is not reachable: cannot connect to 127.0.0.1:1")
    assert b"fix: start a broker" in done.stderr
    assert b"does not exist" in ottla("consume", "never-was", code=1).stderr
    assert b"Did you mean num.partitions" in ottla("start", "-c", "num.partition=1", code=2).stderr
    ottla("start", "--ephemeral", "--data", "x", code=2)


def test_config_table(ottla: Run) -> None:
    assert b"ottla.flush" in ottla("config", "table").stdout
    keys = json.loads(ottla("config", "table", "retention", "--scope", "topic", "-o", "json").stdout)
    assert {"retention.ms", "retention.bytes"} <= {key["name"] for key in keys}
    page = Path(__file__).parents[4] / "docs/reference/configuration.md"
    assert ottla("config", "table", "-o", "markdown").stdout.decode() == page.read_text(encoding="utf-8")


def test_a_reader_that_goes_away(kafka: KafkaBroker, ottla: Run) -> None:
    topic = kafka.topic("cli")
    ottla("produce", topic, stdin=b"%0100d\n" % 0 * 20_000)
    process = subprocess.Popen(
        [*OTTLA, "consume", topic, "-b", kafka.bootstrap_servers], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    assert process.stdout is not None
    assert process.stderr is not None
    process.stdout.readline()
    process.stdout.close()
    assert process.wait(30) == 128 + signal.SIGPIPE
    assert process.stderr.read() == b""
    process.stderr.close()


def test_interrupted_while_following(kafka: KafkaBroker) -> None:
    topic = kafka.topic("cli")
    with (
        subprocess.Popen(
            [*OTTLA, "produce", topic, "-b", kafka.bootstrap_servers], stdin=subprocess.PIPE, stderr=subprocess.PIPE
        ) as producing,
        subprocess.Popen(
            [*OTTLA, "consume", topic, "-b", kafka.bootstrap_servers], stdout=subprocess.PIPE, stderr=subprocess.PIPE
        ) as consuming,
    ):
        assert producing.stdin is not None
        assert producing.stderr is not None
        assert consuming.stdout is not None
        producing.stdin.write(b"first\n")
        producing.stdin.flush()
        assert consuming.stdout.readline() == b"first\n"
        for process in (producing, consuming):
            process.send_signal(signal.SIGINT)
        assert producing.wait(60) == 130
        assert consuming.wait(60) == 130
        assert b"1 of 1 records were acknowledged" in producing.stderr.read()


@pytest.mark.parametrize("options", [(), ("--rate", "50")])
def test_an_interrupted_produce_counts_exactly_what_the_topic_has(
    kafka: KafkaBroker, ottla: Run, options: tuple[str, ...]
) -> None:
    topic = kafka.topic("cli")
    command = [*OTTLA, "produce", topic, "-b", kafka.bootstrap_servers, *options]
    with (
        subprocess.Popen(["seq", "1", "100000000"], stdout=subprocess.PIPE) as numbers,
        subprocess.Popen(command, stdin=numbers.stdout, stderr=subprocess.PIPE) as producing,
    ):
        assert numbers.stdout is not None
        assert producing.stderr is not None
        numbers.stdout.close()
        ottla("consume", topic, "-n", "1")
        producing.send_signal(signal.SIGINT)
        assert producing.wait(30) == 130
        said = producing.stderr.read().decode()
    places = json.loads(ottla("offsets", topic, "-o", "json").stdout)
    held = sum(place["end"] for place in places)
    assert said == f"{held:,} of {held:,} records were acknowledged\ninterrupted\n"


def test_a_person_who_types_records_is_told_how_to_end_and_not_interrupted_by_counts(
    kafka: KafkaBroker, ottla: Run
) -> None:
    topic = kafka.topic("cli")
    controller, terminal = pty.openpty()
    command = [*OTTLA, "produce", topic, "-b", kafka.bootstrap_servers]
    with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE) as process:
        os.close(terminal)
        assert process.stderr is not None
        assert process.stderr.readline() == b"enter one record per line; press Ctrl-D to finish\n"
        os.write(controller, b"hello\n")
        assert ottla("consume", topic, "-n", "1").stdout == b"hello\n"
        os.write(controller, b"\x04")
        assert process.wait(30) == 0
        assert process.stderr.read() == b""
    os.close(controller)


def test_start_serves_and_stops(tmp_path: Path) -> None:
    command = [*OTTLA, "start", "--port", "0", "--data", str(tmp_path / "data")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        line = process.stdout.readline().decode()
        assert line.startswith("ready bootstrap=127.0.0.1:")
        port = int(line.rpartition(":")[2])
        taken = subprocess.run([*OTTLA, "start", "--port", str(port), "--ephemeral"], capture_output=True, check=False)
        assert taken.returncode == 1
        assert f"127.0.0.1:{port} is in use".encode() in taken.stderr
        assert b"fix: " in taken.stderr
        again = subprocess.run([*command], capture_output=True, check=False, timeout=30)
        assert again.returncode == 1
        assert b"error: " in again.stderr
        assert b"Traceback" not in again.stderr
        process.send_signal(signal.SIGTERM)
        assert process.wait(60) == 0
        assert process.stdout.read() == b""
    with pytest.raises(ConnectionRefusedError), socket.socket() as sock:
        sock.connect(("127.0.0.1", port))


def test_a_closed_terminal_ends_the_broker_cleanly(tmp_path: Path) -> None:
    command = [*OTTLA, "start", "--port", "0", "--data", str(tmp_path)]
    # Under nohup the tests ignore the signal, and the broker would inherit that.
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        signal.signal(signal.SIGHUP, before)
        assert process.stdout is not None
        process.stdout.readline()
        # The system sends the signal, and so does the shell.
        process.send_signal(signal.SIGHUP)
        process.send_signal(signal.SIGHUP)
        assert process.wait(60) == 0
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_under_nohup_the_broker_outlives_its_terminal(tmp_path: Path) -> None:
    command = ["nohup", *OTTLA, "start", "--port", "0", "--data", str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline().rpartition(b":")[2])
        process.send_signal(signal.SIGHUP)
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.5)
        socket.create_connection(("127.0.0.1", port), timeout=10).close()
        process.terminate()
        assert process.wait(60) == 0


def test_a_directory_that_cannot_be_used_is_told_as_that(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    command = [*OTTLA, "start", "--port", "0", "--data", str(tmp_path / "file" / "data")]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 1
    assert f"cannot use {tmp_path}/file/data" in done.stderr
    assert "--data" in done.stderr


def test_ephemeral_data_is_gone_after_the_stop(tmp_path: Path) -> None:
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        [*OTTLA, "start", "--port", "0", "--ephemeral"], stdout=subprocess.PIPE, env=environment
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert len(list(tmp_path.iterdir())) == 1
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0
    assert list(tmp_path.iterdir()) == []


def test_help_loads_no_command() -> None:
    code = (
        "import sys; from ottla.cli.main import run; run(['--help']); "
        "print(*[name for name in sys.modules if name.startswith('ottla')], file=sys.stderr)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert "Exit codes" in done.stdout
    assert set(done.stderr.split()) == {"ottla", "ottla._compiled_sources", "ottla.cli", "ottla.cli.main"}


def test_a_truncated_stream_says_what_was_sent(ottla: Run, kafka: KafkaBroker) -> None:
    topic = kafka.topic("cli")
    lines = b"".join(b"%d\n" % (number * 7919) for number in range(2000))
    errors = ottla("produce", topic, stdin=gzip.compress(lines)[:3000], code=1).stderr.decode()
    sent = ottla("consume", topic, "-e").stdout
    count = len(sent.splitlines())
    assert count
    assert lines.startswith(sent)
    assert f"{count:,} of {count:,} records were acknowledged" in errors
    assert "stdin is compressed with gzip, but is truncated" in errors


def test_a_csv_file_as_typed_rows_as_lines_and_as_one_record(ottla: Run, kafka: KafkaBroker, tmp_path: Path) -> None:
    topic, file = kafka.topic("cli"), tmp_path / "birds.csv.gz"
    file.write_bytes(gzip.compress(b"mass,ring\n3750,007\n"))
    assert not ottla("produce", topic, "-f", "csv", "--infer-types", str(file)).stderr
    assert b"a header becomes a record too; -f csv" in ottla("produce", topic, str(file)).stderr
    assert not ottla("produce", topic, "-f", "file", str(file)).stderr
    values = [b'{"mass":3750,"ring":"007"}', b"mass,ring", b"3750,007", file.read_bytes()]
    printed = ottla("consume", topic, "-e", "-f", "%v{hex}\\n").stdout.decode()
    assert list(map(bytes.fromhex, printed.split())) == values
    assert b"--infer-types needs -f csv" in ottla("produce", topic, "--infer-types", code=2).stderr
