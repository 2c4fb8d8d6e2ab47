"""The process that validates payloads, one batch at a time, until its standard input ends.

The system enforces the budget, so it also holds inside compiled libraries: SIGPROF ends the process when a batch has
used up its CPU time, and an allocation beyond the memory limit ends it with SIGABRT.
"""

import os
import resource
import signal
import sys
from contextlib import suppress
from itertools import islice

from msgspec import msgpack

from ottla.broker.schemas.decoder_protocol import LENGTH_BYTES, DecodingOrder, encode_message
from ottla.formats.validation.labels import ERRORS_MAX, LabelledColumn
from ottla.formats.validation.payloads import payload_errors
from ottla.records.batch import read_header
from ottla.records.reader import read_body
from ottla.records.scan import scan
from ottla.records.validate import RecordError


def main(cpu_ms_max: int, memory_bytes_max: int) -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError):  # The present limit is lower, or the system has no such limit.
        resource.setrlimit(resource.RLIMIT_DATA, (memory_bytes_max, memory_bytes_max))
    signal.signal(signal.SIGPROF, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    while length := sys.stdin.buffer.read(LENGTH_BYTES):
        signal.setitimer(signal.ITIMER_PROF, cpu_ms_max / 1000)
        try:
            errors = _errors(msgpack.decode(sys.stdin.buffer.read(int.from_bytes(length)), type=DecodingOrder))
        except MemoryError:
            os.abort()  # As the libraries in Rust do.
        signal.setitimer(signal.ITIMER_PROF, 0)
        sys.stdout.buffer.write(encode_message(errors))
        sys.stdout.buffer.flush()


def _errors(order: DecodingOrder) -> list[RecordError]:
    header = read_header(order.batch)
    body = read_body(order.batch, header, limit=order.decompressed_bytes_max)
    fields = scan(header, body)
    errors: list[RecordError] = []
    for part, schemas in order.schemas.items():
        errors += islice(payload_errors(LabelledColumn(part, body, fields), schemas), ERRORS_MAX)
    return errors


if __name__ == "__main__":
    with suppress(ConnectionResetError):  # The broker was killed.
        main(*map(int, sys.argv[1:]))
