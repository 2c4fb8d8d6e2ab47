"""Classes as protoc generates them, from two files of which one imports the other."""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pool, message_factory, timestamp_pb2  # noqa: F401 - the pool has to know times
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

PAYMENT = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Payment { google.protobuf.Timestamp at = 1; bool cash = 2; }"""
ORDER = """syntax = "proto3"; package shop; import "shop/payment.proto";
message Order {
  int32 id = 1; map<string, Line> lines = 2; Payment paid = 3; optional string note = 4;
  message Line { int32 amount = 1; }
}"""


def compiled(files: Mapping[str, str], *flags: str) -> FileDescriptorSet:
    """Return what protoc makes of files, given by name."""
    with tempfile.TemporaryDirectory() as folder:
        for name, text in files.items():
            target = Path(folder, name)
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(text, encoding="utf-8")
        google, out = Path(protoc.__file__).parent / "_proto", Path(folder, "out")
        if protoc.main(["protoc", f"-I{folder}", f"-I{google}", f"--descriptor_set_out={out}", *flags, *files]):
            raise ValueError("protoc does not take it")
        return FileDescriptorSet.FromString(out.read_bytes())


def _classes() -> dict[str, Any]:
    pool = descriptor_pool.Default()
    for file in compiled({"shop/payment.proto": PAYMENT, "shop/order.proto": ORDER}).file:
        pool.Add(file)
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"shop.{name}"))
        for name in ("Order", "Payment")
    }


Order, Payment = _classes().values()
