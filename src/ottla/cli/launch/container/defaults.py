"""The addresses and the files of a node in a container, unless its settings say otherwise."""

import os
from pathlib import Path
from typing import Final

ALL_INTERFACES: Final = "0.0.0.0"  # noqa: S104 - a published port does not reach the container's loopback address
MOUNTED_CONFIG: Final = Path("/mnt/shared/config/server.properties")
CONNECT_FILES: Final = "connect"
"""In the working directory, which is the image's volume."""


def mounted_config() -> Path | None:
    return MOUNTED_CONFIG if os.path.isfile(MOUNTED_CONFIG) else None
