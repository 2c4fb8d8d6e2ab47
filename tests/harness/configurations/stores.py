"""The key stores and trust stores that the configurations name, made with the tools that their guides use."""

import shutil
import subprocess
from pathlib import Path

import pytest

from harness.credentials import Authority, openssl

SUBJECTS = {"broker": "/O=Example/OU=Platform/CN=kafka", "client": "/O=Example/OU=Apps/CN=Alice"}


def make_stores(directory: Path) -> None:
    """Write `ca`, `broker` and `client` as `.pem`, `.p12` and `.jks`, and the keys as `.key` and `.encrypted.key`."""
    if shutil.which("keytool") is None:
        pytest.skip("Java's keytool makes the stores")
    authority = Authority(directory)
    for name, subject in SUBJECTS.items():
        store, path = authority.issue(name, subject), directory / name
        openssl(
            *("pkcs8", "-topk8", "-v1", "PBE-SHA1-3DES", "-in", f"{path}.key"),
            *("-passout", "pass:key-secret", "-out", f"{path}.encrypted.key"),
        )
        openssl(
            *("pkcs12", "-export", "-in", store, "-name", name, "-chain", "-CAfile", authority.file("ca.pem")),
            *("-passout", "pass:store-secret", "-out", f"{path}.p12"),
        )
        _keytool(
            directory,
            f"-importkeystore -srckeystore {name}.p12 -srcstorepass store-secret -srcalias {name} "
            f"-destkeystore {name}.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret",
        )
    _keytool(directory, "-importcert -file ca.pem -keystore ca.jks -storetype JKS -storepass trust-secret")
    _keytool(directory, "-importcert -file ca.pem -keystore ca.p12 -storetype PKCS12 -storepass store-secret")


def _keytool(directory: Path, arguments: str) -> None:
    command = ["keytool", *arguments.split(), "-noprompt", "-J-XX:TieredStopAtLevel=1"]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)
