"""Further versions of the database servers, from conda-forge, beside the system's PostgreSQL and MariaDB.

`OTTLA_DATABASE_SERVERS` names a directory with an environment for each, which other users can read:

    micromamba create -p DIRECTORY/postgresql-18 -c conda-forge postgresql=18
    micromamba create -p DIRECTORY/mysql-8.4 -c conda-forge mysql-server=8.4
    micromamba create -p DIRECTORY/mysql-9 -c conda-forge mysql-server=9
"""

import os
from pathlib import Path
from typing import Literal

import pytest

Release = Literal["postgresql-18", "mysql-8.4", "mysql-9"]


def programs_of(release: Release) -> Path:
    """Return the directory of a server's programs. Skip the test if the server is not installed."""
    directory = os.environ.get("OTTLA_DATABASE_SERVERS")
    if directory is None or not (programs := Path(directory, release, "bin")).is_dir():
        pytest.skip(f"{release} is not in OTTLA_DATABASE_SERVERS")
    return programs
