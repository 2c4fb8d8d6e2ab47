"""The console and `ottla consume` decode and find the same records. Covers: formats/display, cli/records/display."""

import json
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, get_args

import msgspec
import pytest

from harness import seeds
from harness.console_api import ConsoleApi, console_api
from harness.displayed_records import as_a_producer_writes, on_the_page, random_document, random_piece, random_text
from ottla.cli.main import run
from ottla.cli.options import DECODINGS
from ottla.client.sync import Producer
from ottla.console.records import proto_uploads
from ottla.formats import AvroSerializer, JsonSerializer, ProtobufSerializer
from ottla.formats.display.decodings import Decoding
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.slow

MONEY = 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }'
ORDER = """syntax = "proto3"; package shop; import "common/money.proto";
message Key { string id = 1; }
message Order { string item = 1; Money price = 2; }"""
NOTE_AVRO = '{"type": "record", "name": "Note", "fields": [{"name": "note", "type": "string"}]}'
NOTE_PROTO = 'syntax = "proto3"; message Note { string note = 1; }'
Consume = Callable[..., list[str]]


@pytest.fixture
def consume(
    broker: KafkaBroker, capsysbinary: pytest.CaptureFixture[bytes], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Consume:
    """Runs the command in this process. Returns the lines of stdout, or those of stderr after a failure."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def lines(topic: str, *options: str, code: int = 0) -> list[str]:
        addresses = ["-b", broker.bootstrap_servers, "--registry", broker.schema_registry_url]
        result = run(["consume", topic, "-e", "-X", "fetch.max.wait.ms=10", *addresses, *options])
        output = capsysbinary.readouterr()
        assert result == code, output.err
        return (output.err if code else output.out).decode().splitlines()

    return lines


@pytest.fixture
def order_file(tmp_path: Path) -> str:
    for name, text in {"shop/order.proto": ORDER, "common/money.proto": MONEY}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    return str(tmp_path / "shop/order.proto")


def filled(broker: KafkaBroker, *records: tuple[bytes | None, bytes | None]) -> str:
    topic = broker.topic()
    with Producer(broker.bootstrap_servers) as producer:
        for key, value in records:
            producer.send(topic, value, key=key)
    return topic


def texts(api: ConsoleApi, topic: str, part: str = "value", **query: Any) -> list[str]:
    return [record[part]["text"] for record in api.get(f"topics/{topic}/records", **query)["records"]]


def test_the_command_offers_every_decoding() -> None:
    assert get_args(Decoding) == DECODINGS


def test_any_piece_of_a_displayed_record_finds_the_same_records_in_both(
    api: ConsoleApi, broker: KafkaBroker, consume: Consume
) -> None:
    rng = Random(seeds.seed())
    topic = broker.topic()
    registry = broker.schema_registry_url
    serializers = [
        AvroSerializer(registry, NOTE_AVRO, subject=f"{topic}-avro"),
        ProtobufSerializer(registry, NOTE_PROTO, subject=f"{topic}-proto"),
        JsonSerializer(registry, '{"type": "object"}', subject=f"{topic}-json"),
    ]
    writers = [
        lambda: as_a_producer_writes(random_document(rng), rng).encode(),
        lambda: random_text(rng).encode(),
        lambda: rng.randbytes(rng.choice((5, 8))),
        *(lambda write=write: write({"note": random_text(rng)}) for write in serializers),
    ]
    with Producer(broker.bootstrap_servers) as producer:
        for write in writers * 4:
            headers = [("h", rng.choice(writers[:3])()), ("h", None)]
            producer.send_soon(topic, write(), key=rng.choice(writers)(), headers=headers)
    records = api.get(f"topics/{topic}/records")["records"]
    assert sum(record["value"]["text"].startswith('{"note":') for record in records) == 12
    for record in records:
        part = rng.choice(("key", "value", "value", "headers"))
        if part == "headers":
            shown = "\n".join(f"{name}: {value['text'] if value else 'null'}" for name, value in record[part])
        else:
            shown = rng.choice(on_the_page(record[part]["text"], record[part]["form"]))
        piece = random_piece(shown, rng)
        scope = rng.choice((part, "all"))
        found = api.get(f"topics/{topic}/records", contains=piece, **{"in": scope})["records"]
        offsets = [str(match["offset"]) for match in found]
        assert str(record["offset"]) in offsets, (piece, record)
        assert consume(topic, f"--search={piece}", "--search-in", scope, "-f", "%o\\n") == offsets, piece


def test_an_exact_copy_is_searched_by_its_schema(broker: KafkaBroker, consume: Consume) -> None:
    write = AvroSerializer(broker.schema_registry_url, NOTE_AVRO, subject="copied")
    tea = write({"note": "green tea"})
    topic = filled(broker, (None, write({"note": "salt"})), (None, tea), (None, tea))
    assert consume(topic, "--search", '"note": "green', "-f", "%v{hex}\\n", "-n", "1") == [tea.hex()]
    assert consume(topic, "--search", '"note": "green', "--no-schema") == []


def test_both_decode_message_pack(api: ConsoleApi, broker: KafkaBroker, consume: Consume) -> None:
    topic = filled(broker, ((7).to_bytes(8), msgspec.msgpack.encode({"id": 2**63})), (b"k", b"text"))
    expected = ['{"id":9223372036854775808}', "not valid MessagePack: 74 65 78 74"]
    assert texts(api, topic, value_as="msgpack") == consume(topic, "--value-as", "msgpack") == expected
    assert texts(api, topic, value_as="msgpack", contains='"id": 9') == expected[:1]
    assert texts(api, topic, "key") == consume(topic, "--key-as", "auto", "-f", "%k\\n") == ["7", "k"]
    (line,) = consume(topic, "--value-as", "msgpack", "--search", '"id": 9', "-f", "json")
    assert json.loads(line)["value"] == {"id": 2**63}
    # The download of the exact bytes has the records that the search has found.
    assert texts(api, topic, value_as="msgpack", contains="not valid", encoding="base64") == ["dGV4dA=="]


def test_both_decode_protobuf_from_files(broker: KafkaBroker, consume: Consume, order_file: str) -> None:
    topic = filled(broker, (b"\x0a\x01a", b"\x0a\x03tea\x12\x02\x08\x05"), (b"\x0a\x01b", b"\x08\x01"))
    expected = ['{"item":"tea","price":{"cents":5}}', "not a valid shop.Order (field item has another type): 08 01"]
    assert consume(topic, "--proto", order_file, "--message", "Order") == expected
    keys = consume(topic, "--proto", order_file, "--key-message", "Key", "--search", '"id": "b"', "-f", "%k %v{hex}")
    assert keys == ['{"id":"b"} 0801']
    with console_api({"bootstrap.servers": broker.bootstrap_servers, "ottla.console.read.only": "true"}) as api:
        uploaded = api.send("POST", "proto", {"files": {"order.proto": ORDER, "money.proto": MONEY}})
        assert (uploaded["messages"], uploaded["missing_imports"]) == (["shop.Key", "shop.Order", "shop.Money"], [])
        assert texts(api, topic, proto=uploaded["id"], value_as="protobuf", value_message="Order") == expected


def test_the_console_reads_no_file_and_keeps_few_uploads(
    api: ConsoleApi, broker: KafkaBroker, order_file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    money_file = str(Path(order_file).parent.parent / "common/money.proto")
    uploaded = api.send("POST", "proto", {"files": {order_file: ORDER.replace("common/money.proto", money_file)}})
    assert uploaded["missing_imports"] == [money_file]
    path = f"topics/{broker.topic()}/records"
    query = {"proto": uploaded["id"], "value_as": "protobuf", "value_message": "Order"}
    assert api.error("GET", path, **query).startswith("400 value_message: type 'Money'")
    assert "need each other" in api.error("GET", path, value_as="protobuf")
    assert "needs value_as=protobuf" in api.error("GET", path, value_message="Order")
    assert api.error("POST", "proto", {"files": {"a.proto": "message {"}}).startswith("400 a.proto: ")
    assert api.error("POST", "proto", {"files": {"a.proto": " " * 2**20}}).startswith("413 ")
    monkeypatch.setattr(proto_uploads, "UPLOADS_MAX", 1)
    api.send("POST", "proto", {"files": {"money.proto": MONEY}})
    assert api.error("GET", path, **query).startswith("409 ")


def test_an_import_is_found_in_the_proto_path(
    broker: KafkaBroker, consume: Consume, order_file: str, tmp_path: Path
) -> None:
    (tmp_path / "vendor").mkdir()
    (tmp_path / "common").rename(tmp_path / "vendor/common")
    options = (filled(broker, (None, b"\x12\x00")), "--proto", order_file, "--message", "Order")
    assert "common/money.proto" in " ".join(consume(*options, code=2))
    assert consume(*options, "--proto-path", str(tmp_path / "vendor")) == ['{"item":"","price":{"cents":0}}']


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--search-in key", "--search-in needs --search"),
        ("--value-as protobuf", "needs --proto FILE"),
        ("--message Order", "needs --proto FILE"),
        ("--proto FILE", "choose one of the messages shop.Key, shop.Order"),
        ("--proto FILE --value-as hex", "neither keys nor values are decoded as protobuf"),
        ("--proto FILE --key-message Key --message Order --value-as hex", "cannot be combined with --value-as hex"),
        ("--value-as msgpack -f %v{hex}", "%v{hex} is about the bytes of the value"),
    ],
)
def test_no_option_is_ignored(consume: Consume, order_file: str, options: str, error: str) -> None:
    arguments = [order_file if word == "FILE" else word for word in options.split()]
    assert error in " ".join(consume("unread", *arguments, code=2))
