"""npm's `oidc-provider` as a process on 127.0.0.1. Its client is `ottla`, with the secret `console-secret`."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.npm import package_directory
from harness.processes import end, first_line, spawn
from harness.started import ask

DEFAULTS = {"audience": "kafka", "format": "jwt", "seconds": 3600, "isDown": False, "refusesRefresh": False}


class OidcProvider:
    """A running provider. `DEFAULTS` has its options."""

    def __init__(self, issuer: str) -> None:
        self.issuer = issuer

    def change(self, **options: Any) -> None:
        ask(f"{self.issuer}/test", options)

    def tokens(self) -> list[str]:
        """Return all that it has issued."""
        return ask(f"{self.issuer}/test", {})["tokens"]

    def count(self, event: str) -> int:
        """Return how often there was an `authorization_code`, a `refresh_token` or a `revocation`."""
        return ask(f"{self.issuer}/test", {})["events"].count(event)


@contextmanager
def oidc_provider(directory: Path, *redirect_uris: str) -> Iterator[OidcProvider]:
    script, log = Path(__file__).with_name("provider.mjs"), directory / "provider.log"
    process = spawn(["node", str(script), str(package_directory("oidc-provider")), *redirect_uris], stderr=log)
    try:
        provider = OidcProvider(first_line(process, seconds=60))
        assert provider.issuer.startswith("http"), log.read_text()
        provider.change(**DEFAULTS)
        yield provider
    finally:
        end(process)
