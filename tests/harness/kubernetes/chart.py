"""Helm, and the objects that it renders from the chart."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from typing import Any

import pytest

from harness.compose import REPOSITORY

CHART = str(REPOSITORY / "charts" / "ottla")
RELEASE, NAMESPACE = "ottla", "kafka"
IMAGE = {"image": "registry.example.org/ottla:1"}

Manifest = dict[str, Any]
Objects = dict[tuple[str, str], Manifest]
"""Manifests by their kind and name."""


def search_path() -> str:
    directories = (os.environ.get(name) for name in ("OTTLA_HELM", "OTTLA_KUBERNETES", "PATH"))
    return os.pathsep.join(filter(None, directories))


def program(name: str) -> str:
    return shutil.which(name, path=search_path()) or pytest.skip(f"{name} is not installed; see tools/servers")


def helm(*arguments: str, values: Mapping[str, Any], kubeconfig: str = os.devnull) -> subprocess.CompletedProcess[str]:
    """Run Helm. It reaches no cluster but that of `kubeconfig`."""
    command = [program("helm"), *arguments, "--namespace", NAMESPACE, "--values", "-"]
    variables = os.environ | {"KUBECONFIG": kubeconfig}
    return subprocess.run(command, input=json.dumps(values), env=variables, capture_output=True, text=True, check=False)


def template(values: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
    return helm("template", RELEASE, CHART, values=IMAGE | dict(values))


def render(values: Mapping[str, Any]) -> Objects:
    done = template(values)
    assert done.returncode == 0, done.stderr
    manifests = filter(None, pytest.importorskip("yaml").safe_load_all(done.stdout))
    return {(manifest["kind"], manifest["metadata"]["name"]): manifest for manifest in manifests}


def pod_of(objects: Objects, index: int) -> Manifest:
    """Return a pod as the controller of the StatefulSet would create it."""
    workload = objects["StatefulSet", RELEASE]["spec"]
    name = f"{RELEASE}-{index}"
    labels = workload["template"]["metadata"]["labels"] | {"apps.kubernetes.io/pod-index": str(index)}
    specification = workload["template"]["spec"] | {"subdomain": workload["serviceName"]}
    return {"metadata": workload["template"]["metadata"] | {"name": name, "labels": labels}, "spec": specification}


def secret(files: dict[str, str]) -> Manifest:
    return {"data": {name: base64.b64encode(text.encode()).decode() for name, text in files.items()}}
