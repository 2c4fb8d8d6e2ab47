"""The certificates of a test's broker.

A child process writes them, because the test may have frozen the clock. They must be valid by the real one, and
``cryptography`` fails for the rest of a process if it first meets freezegun's replacement of ``datetime``.
"""

import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path

from ottla.runtime.children import module_command
from ottla.runtime.tls.authority import ensure_certificates


def write_certificates(directory: Path) -> None:
    """Create the files of ``runtime.tls.authority``. Raises ``CalledProcessError``."""
    subprocess.run(module_command(__name__, str(directory)), check=True)


if __name__ == "__main__":
    ensure_certificates(Path(sys.argv[1]), (), datetime.now(UTC))
