"""What `import ottla.streams` loads."""

import subprocess
import sys

import pytest

from ottla import streams

PROGRAM = """
import sys, ottla.streams
assert "ottla.streams.worker" not in sys.modules
assert not {"starlette", "ottla.services.security.authenticator", "ottla.client._security.oidc"} & sys.modules.keys()
from ottla.streams import Instance
assert Instance is sys.modules["ottla.streams.runner"].Instance
"""


def test_the_worker_is_imported_only_with_instance() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)


def test_other_names_are_missing() -> None:
    with pytest.raises(AttributeError, match="Worker"):
        _ = streams.Worker
