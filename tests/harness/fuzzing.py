"""Shared parts of the fuzzers: limits for one input, golden frames from Java, runners for atheris and hypothesis."""

from __future__ import annotations

import importlib.util
import resource
import sys
import tempfile
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import ModuleType

from harness.work import lines_at_most

ROOT = Path(__file__).resolve().parents[2]
INPUT_BYTES_MAX = 65_536
LINES_MAX = 1_000_000
"""The work of about a tenth of a second."""
HANG_SECONDS = 10
"""CPU time. Compiled code executes no lines."""
GROWTH_BYTES_MAX = 64 << 20


def resident_peak_bytes() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024


_base_bytes = [resident_peak_bytes()]
"""Measured again when a fuzzer begins, because earlier tests in the same process may have used more memory."""


def reset_memory_baseline() -> None:
    """Count the growth of memory from now on."""
    _base_bytes[0] = resident_peak_bytes()


def bounded(call: Callable[[], object], size: int) -> None:
    """Fail if an input of ``size`` bytes costs too much work or memory."""
    started = time.thread_time()
    with lines_at_most(LINES_MAX):
        call()
    spent = time.thread_time() - started
    grown = resident_peak_bytes() - _base_bytes[0]
    assert spent < HANG_SECONDS, f"{spent:.0f} s for {size} bytes"  # tidy: finds a hang in compiled code
    assert grown < GROWTH_BYTES_MAX, f"grown by {grown >> 20} MiB"


def golden_frames() -> Iterator[tuple[str, int, bytes]]:
    """Yield name, version and bytes of the messages that were written by Apache Kafka's Java classes."""
    data = zlib.decompress((ROOT / "tests" / "data" / "golden" / "messages.bin").read_bytes())
    pos = 0
    while pos < len(data):
        size = int.from_bytes(data[pos : pos + 2])
        name = data[pos + 2 : pos + 2 + size].decode()
        pos += 2 + size
        pos += 4 + int.from_bytes(data[pos : pos + 4])
        version, size = int.from_bytes(data[pos : pos + 2], signed=True), int.from_bytes(data[pos + 2 : pos + 6])
        yield name, version, data[pos + 6 : pos + 6 + size]
        pos += 6 + size


def run_atheris(one_input: Callable[[bytes], None], seeds: Iterable[bytes]) -> None:
    """Run a fuzzer with atheris. The options of libFuzzer limit the run."""
    import atheris

    reset_memory_baseline()
    with tempfile.TemporaryDirectory() as corpus:
        for number, seed in enumerate(seeds):
            Path(corpus, f"{number:05}").write_bytes(seed)
        arguments = [*sys.argv, corpus]
        if not any(argument.startswith("-max_len") for argument in arguments):
            arguments.append(f"-max_len={INPUT_BYTES_MAX}")
        atheris.Setup(arguments, one_input)
        atheris.Fuzz()


def load(path: Path) -> ModuleType:
    """Import a fuzzer as a module."""
    spec = importlib.util.spec_from_file_location(path.stem, path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    reset_memory_baseline()
    return module
