"""The process that unpacks zstd from stdin to stdout. It prints the reason of a failure on stderr."""

import os
import sys

import cramjam


def main() -> None:
    packed, unpacked = _as_file(sys.stdin.fileno()), _as_file(sys.stdout.fileno())
    try:
        cramjam.zstd.decompress_into(packed, unpacked)
    except (cramjam.DecompressionError, OSError) as error:
        sys.exit(str(error))


def _as_file(descriptor: int) -> cramjam.File:
    """cramjam opens only paths, and only for writing too, so that a pipe would never end. Replace what it opens."""
    lowest_free = os.dup(descriptor)
    os.close(lowest_free)
    file = cramjam.File(os.devnull)
    os.dup2(descriptor, lowest_free)
    return file


if __name__ == "__main__":
    main()
