"""Reads a configuration, and writes its files below a directory. Only paths, hosts and ports change."""

import re
import shutil
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from harness.configurations.identity_provider import ORIGIN
from harness.processes import free_port

CORPUS = Path(__file__).parents[2] / "data" / "configurations"
_HEADER = re.compile(r"^-- (.+) --$", re.MULTILINE)
_PATH = re.compile(r"(?<=[=:])/(?=(bitnami|etc|opt|tmp|var)/)")
_ADDRESS = re.compile(r"(?<=[/@=])[\w.-]*:(\d{4,5})\b")
_STORE = re.compile(r"\{\{([\w.]+)\}\}")


def read_sections(name: str) -> dict[str, str]:
    """Return the sections of a configuration by their headers."""
    _, *parts = _HEADER.split((CORPUS / f"{name}.txt").read_text())
    return {header: text.strip() for header, text in zip(parts[::2], parts[1::2], strict=True)}


def refusal(sections: dict[str, str]) -> str:
    """Return the expected parts of the message, or an empty text if the configuration starts."""
    of_old_python = sections.get("refusal before Python 3.15", "") if sys.version_info < (3, 15) else ""
    return sections.get("refusal", of_old_python)


@dataclass(frozen=True)
class Installed:
    """A configuration whose files are below ``root``. A party is `controller`, `server` or `client`."""

    root: Path
    sections: dict[str, str]
    provider_url: str

    @property
    def nodes(self) -> list[str]:
        return [party for party in ("controller", "server") if self.file(party) or self.variables(party)]

    @property
    def scram_users(self) -> list[str]:
        return self.sections.get("scram users", "").split()

    def file(self, party: str) -> Path | None:
        return self.root / f"{party}.properties" if f"{party}.properties" in self.sections else None

    def variables(self, party: str) -> dict[str, str]:
        return dict(line.split("=", 1) for line in self.sections.get(f"{party}.env", "").splitlines())

    def log(self, party: str) -> Path:
        return self.root / f"{party}.log"


def install(name: str, root: Path, stores: Path, provider_url: str) -> Installed:
    """Write the files. Every address becomes one of 127.0.0.1."""
    ports: dict[str, int] = defaultdict(free_port)
    # Kafka's home in Strimzi's image. Apache Kafka requires the `allowed.paths` of a provider to exist.
    (root / "opt/kafka").mkdir(parents=True)
    sections = {}
    for header, given in read_sections(name).items():
        text = _ADDRESS.sub(lambda address: f"127.0.0.1:{ports[address[1]]}", given)
        text = _PATH.sub(f"{root}/", text).replace(f"{ORIGIN}/", f"{provider_url}/")
        location, _, store = header.partition(" <- ")
        sections[header] = _with_stores(text, stores, is_value=not location.startswith("/"))
        path = root / location.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if store:
            shutil.copy(stores / store, path)
        elif location.startswith("/") or location.endswith(".properties"):
            path.write_text(sections[header])
    return Installed(root, sections, provider_url)


def _with_stores(text: str, stores: Path, *, is_value: bool) -> str:
    line_break = " \\\n    " if is_value else "\n"
    return _STORE.sub(lambda store: line_break.join((stores / store[1]).read_text().splitlines()), text)
