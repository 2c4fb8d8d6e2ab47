"""Pods as local processes, each with the entry point of the image and its own arguments, files and probes.

Only addresses and paths are replaced. Pod N has the address 127.0.0.N+1, every port becomes a free one, and the
volumes are below a directory of the test. A DNS name is replaced only if a Service would publish it.
"""

from __future__ import annotations

import base64
import re
import subprocess
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from harness.compose import Container, instruction
from harness.kubernetes.chart import NAMESPACE, RELEASE, Manifest, Objects
from harness.processes import end, free_port

ADMIN = ("--command-config", "/etc/ottla/config/admin.properties")
ADDRESSES = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
BACKLOG = [bytes(500_000)] * 60


class Host:
    """The machine of all pods. It keeps the data volume of each when the pod is replaced."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.stack = stack
        self.ports: dict[int, int] = defaultdict(free_port)
        self._directory = directory
        self._containers: dict[str, Container] = {}

    def start(self, manifest: Manifest, objects: Objects) -> Pod:
        """Start a pod. `objects` are its Services, Secrets and ConfigMaps."""
        name = manifest["metadata"]["name"]
        if name not in self._containers:
            self._containers[name] = Container(self._directory / name)
        return Pod(self, self._containers[name], manifest, objects)

    def bootstrap(self, nodes: int) -> str:
        return ",".join(f"{address}:{self.ports[9092]}" for address in ADDRESSES[:nodes])


class Pod:
    def __init__(self, host: Host, container: Container, manifest: Manifest, objects: Objects) -> None:
        self.manifest = manifest
        self.container = container
        self.address = ADDRESSES[int(manifest["metadata"]["name"].rpartition("-")[2])]
        self._host = host
        self._objects = objects
        [self._specification] = manifest["spec"]["containers"]
        self._ports = {port["name"]: port["containerPort"] for port in self._specification["ports"]}
        self.mount_volumes(objects)
        variables = {variable["name"]: self._value(variable) for variable in self._specification["env"]}
        arguments = [self._localize(_expand(argument, variables)) for argument in self._specification["args"]]
        container.start_with(host.stack, variables, arguments)
        self.process = container.process

    def probe(self, kind: str) -> subprocess.CompletedProcess[str]:
        assert self.process.poll() is None, self.container.log
        return self.container.run(*self._specification[f"{kind}Probe"]["exec"]["command"])

    def passes(self, kind: str) -> bool:
        return self.probe(kind).returncode == 0

    def run(self, *command: str) -> str:
        """Return the output of a command that has to succeed, as with `kubectl exec`."""
        done = self.container.run(*map(self._localize, command))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def authority(self, port_name: str) -> str:
        return f"{self.address}:{self._host.ports[self._ports[port_name]]}"

    def stop(self) -> int:
        return end(self.process, patience=self.manifest["spec"]["terminationGracePeriodSeconds"])

    def mount_volumes(self, objects: Objects) -> None:
        """Write the files of Secrets and ConfigMaps. The kubelet does that again when they change."""
        volumes = {volume["name"]: volume for volume in self.manifest["spec"]["volumes"]}
        for mount in self._specification["volumeMounts"]:
            for name, text in self._files(volumes.get(mount["name"], {}), objects).items():
                path = Path(self._localize(mount["mountPath"]), name)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)

    def _files(self, volume: Manifest, objects: Objects) -> dict[str, str]:
        if "configMap" in volume:
            texts = objects["ConfigMap", volume["configMap"]["name"]]["data"]
            return {name: self._localize(text) for name, text in texts.items()}
        if "downwardAPI" in volume:
            return {item["path"]: self._field(item) for item in volume["downwardAPI"]["items"]}
        if "secret" not in volume:
            return {}
        encoded = objects["Secret", volume["secret"]["secretName"]]["data"]
        items = volume["secret"].get("items") or [{"key": key, "path": key} for key in encoded]
        return {item["path"]: base64.b64decode(encoded[item["key"]]).decode() for item in items}

    def _value(self, variable: Manifest) -> str:
        return variable["value"] if "value" in variable else self._field(variable["valueFrom"])

    def _field(self, source: Manifest) -> str:
        """Return what the downward API gives for a path such as `metadata.labels['NAME']`."""
        found = self.manifest["metadata"]
        for key in filter(None, re.split(r"\['|'\]", source["fieldRef"]["fieldPath"].removeprefix("metadata."))):
            found = found[key]
        return found

    def _localize(self, text: str) -> str:
        ports, home = self._host.ports, self.container.home
        if text.startswith("--services=") and text != "--services=none":
            names = text.removeprefix("--services=").split(",")
            return "--services=" + ",".join(f"{name}:{ports[self._ports[name]]}" for name in names)
        text = text.replace("/etc/ottla", f"{home}/etc").replace(instruction(r"^VOLUME (.*)"), str(home))
        text = re.sub(r"(?<=://)(?=:)|0\.0\.0\.0", self.address, text)
        text = re.sub(rf"([\w.-]+)\.{NAMESPACE}\.svc\b", lambda name: self._resolve(name[1]), text)
        return re.sub(r"(127\.0\.0\.\d):(\d+)", lambda found: f"{found[1]}:{ports[int(found[2])]}", text)

    def _resolve(self, name: str) -> str:
        pod, _, service_name = name.rpartition(".")
        service = self._objects["Service", service_name]["spec"]
        assert service["selector"].items() <= self.manifest["metadata"]["labels"].items()
        if not pod:
            return self.address
        assert (service_name, service["clusterIP"]) == (self.manifest["spec"]["subdomain"], "None")
        assert service.get("publishNotReadyAddresses"), "no pod would have a name before it is ready"
        return ADDRESSES[int(pod.removeprefix(f"{RELEASE}-"))]


def _expand(argument: str, variables: dict[str, str]) -> str:
    """Replace `$(NAME)` and `$$`, as the kubelet does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", argument)


def throttle_backlog(pod: Pod) -> None:
    """Create the topic `backlog`, on which a replica needs many minutes to catch up after `BACKLOG`."""
    pod.run("ottla", "topic", "create", "backlog", "-p", "1", "-c", "leader.replication.throttled.replicas=*", *ADMIN)
    for broker in "012":
        pod.run("ottla", "config", "set", "broker", broker, "leader.replication.throttled.rate=1", *ADMIN)


def lift_throttle(pod: Pod) -> None:
    pod.run("ottla", "topic", "alter", "backlog", "-d", "leader.replication.throttled.replicas", *ADMIN)
