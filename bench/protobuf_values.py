"""Writing and reading Protobuf values: Ottla's dictionaries beside the `protobuf` library on its own.

The library writes with a generated class from keyword arguments, and reads into an object or, with ``MessageToDict``,
into a dictionary. Rounds are interleaved; the table shows the medians of CPU time in microseconds a message.
Run: ``python bench/protobuf_values.py [--rounds N]``.
"""

import argparse
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import google.protobuf
from google.protobuf import descriptor_pool, json_format, message_factory

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "tools"))

from bench_results import Samples, add_save_option
from ottla.formats.proto.codec import MessageCodec
from ottla.formats.proto.descriptor_writer import write_descriptor
from ottla.formats.proto.names import Names
from ottla.formats.proto.parser import parse_proto

SCHEMA = """syntax = "proto3";
message Order {
  int64 id = 1; string customer = 2; string item = 3; int32 amount = 4; double price = 5; bool paid = 6; int64 at = 7;
}
message Trace { repeated Span spans = 1; }
message Span {
  bytes trace_id = 1; bytes span_id = 2; string name = 3; Kind kind = 4; fixed64 start = 5; fixed64 end = 6;
  repeated Attribute attributes = 7;
  enum Kind { INTERNAL = 0; SERVER = 1; }
}
message Attribute { string key = 1; Content value = 2; }
message Content { oneof value { string text = 1; int64 number = 2; } }
message Embedding { string id = 1; repeated float values = 2; }
"""
ROUND_SECONDS = 0.05
Work = Callable[[], Any]


def span(number: int) -> dict[str, Any]:
    attributes = [
        {"key": f"http.attribute.{index}", "value": {"number": index} if index % 2 else {"text": f"/orders/{number}"}}
        for index in range(8)
    ]
    times = {"start": 1_700_000_000_000_000_000 + number, "end": 1_700_000_000_100_000_000 + number}
    return {
        "trace_id": b"t" * 16,
        "span_id": b"s" * 8,
        "name": "GET",
        "kind": "SERVER",
        "attributes": attributes,
    } | times


ORDER = {"id": 123456, "customer": "Ada", "item": "tea", "amount": 3, "price": 4.5, "paid": True, "at": 1_700_000_000}
CASES = {
    "7 fields": ("Order", ORDER),
    "20 spans": ("Trace", {"spans": [span(number) for number in range(20)]}),
    "768 floats": ("Embedding", {"id": "a", "values": [number / 1024 for number in range(768)]}),
}


def contenders(message: str, value: dict[str, Any]) -> dict[str, Work]:
    file = parse_proto(SCHEMA)
    codec = MessageCodec(Names(file), message)
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(write_descriptor(file, "bench.proto"))
    generated = message_factory.GetMessageClass(pool.FindMessageTypeByName(message))
    data = codec.encode(value)
    assert data == generated(**value).SerializeToString()
    assert codec.decode(data) == value
    return {
        "write: Ottla": lambda: codec.encode(value),
        "write: library": lambda: generated(**value).SerializeToString(),
        "read: Ottla": lambda: codec.decode(data),
        "read: MessageToDict": lambda: json_format.MessageToDict(generated.FromString(data)),
        "read: object": lambda: generated.FromString(data),
    }


def microseconds(work: Work) -> float:
    count, start = 0, time.process_time()
    while (elapsed := time.process_time() - start) < ROUND_SECONDS:
        for _ in range(100):
            work()
        count += 100
    return elapsed / count * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    add_save_option(parser)
    options = parser.parse_args()
    samples = Samples()
    print(f"protobuf {google.protobuf.__version__}")
    for label, (message, value) in CASES.items():
        works = contenders(message, value)
        for _ in range(options.rounds):
            for name, work in works.items():
                samples.add(label, name, {"microseconds": microseconds(work)})
        print(label)
        for name, rounds in samples.values[label]["microseconds"].items():
            print(f"  {name:22} {statistics.median(rounds):8.1f}")
    samples.save(options.save, {"protobuf": google.protobuf.__version__})


if __name__ == "__main__":
    main()
