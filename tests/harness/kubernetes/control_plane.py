"""etcd, the API server and the controllers of Kubernetes on 127.0.0.1, and a kubelet whose pods are local processes."""

from __future__ import annotations

import json
import ssl
import subprocess
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from harness.credentials import Authority
from harness.kubernetes.chart import CHART, NAMESPACE, RELEASE, Manifest, Objects, helm, program
from harness.kubernetes.pods import Host, Pod
from harness.processes import end, free_port, spawn, wait_until

CORE = f"/api/v1/namespaces/{NAMESPACE}"
WORKLOAD = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{RELEASE}"
CONTROLLERS = "statefulset,disruption,serviceaccount,garbagecollector"
SECONDS = 180


class ControlPlane:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.kubeconfig = str(directory / "kubeconfig")
        self._directory = directory
        self._stack = stack
        self._port = free_port()
        authority = Authority(directory / "certificates")
        authority.issue("admin", "/O=system:masters/CN=admin")
        self._tls = ssl.create_default_context(cafile=authority.file("ca.pem"))
        self._tls.load_cert_chain(authority.file("admin.store.pem"))
        self._write_kubeconfig(authority)
        self._start_api_server(authority, self._start_etcd())
        self._start(
            "kube-controller-manager",
            kubeconfig=self.kubeconfig,
            controllers=CONTROLLERS,
            leader_elect="false",
            secure_port=0,
        )

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Return the status and the body of the API server's response."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = HTTPSConnection("127.0.0.1", self._port, context=self._tls, timeout=60)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": kind})
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        return response.status, json.loads(text) if text.startswith(b"{") else text

    def call(self, method: str, path: str, body: object = None) -> Any:
        status, answer = self.request(method, path, body)
        assert status < 300, answer
        return answer

    def upgrade(self, values: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
        return helm("upgrade", "--install", RELEASE, CHART, values=values, kubeconfig=self.kubeconfig)

    def objects(self) -> Objects:
        """Return what pods refer to."""
        return {
            (kind, item["metadata"]["name"]): item
            for kind in ("Service", "Secret", "ConfigMap")
            for item in self.call("GET", f"{CORE}/{kind.lower()}s")["items"]
        }

    def _write_kubeconfig(self, authority: Authority) -> None:
        cluster = {"server": f"https://127.0.0.1:{self._port}", "certificate-authority": authority.file("ca.pem")}
        user = {"client-certificate": authority.file("admin.pem"), "client-key": authority.file("admin.key")}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": user}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path(self.kubeconfig).touch(0o600)
        Path(self.kubeconfig).write_text(json.dumps(config))

    def _start_etcd(self) -> str:
        clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self._start(
            "etcd",
            data_dir=self._directory / "etcd",
            listen_client_urls=clients,
            advertise_client_urls=clients,
            listen_peer_urls=peers,
            initial_advertise_peer_urls=peers,
            initial_cluster=f"default={peers}",
            unsafe_no_fsync="true",
        )
        return clients

    def _start_api_server(self, authority: Authority, etcd: str) -> None:
        process = self._start(
            "kube-apiserver",
            etcd_servers=etcd,
            bind_address="127.0.0.1",
            advertise_address="127.0.0.1",
            secure_port=self._port,
            # It would refuse to publish a loopback address as its endpoint.
            endpoint_reconciler_type="none",
            # For documentation (RFC 5737). Services get these addresses, and nothing connects to them.
            service_cluster_ip_range="192.0.2.0/24",
            tls_cert_file=authority.file("broker.pem"),
            tls_private_key_file=authority.file("broker.key"),
            client_ca_file=authority.file("ca.pem"),
            authorization_mode="RBAC",
            service_account_issuer="https://127.0.0.1",
            service_account_key_file=authority.file("client.pem"),
            service_account_signing_key_file=authority.file("client.key"),
        )

        def is_ready() -> bool:
            assert process.poll() is None, (self._directory / "kube-apiserver.log").read_text()
            with suppress(OSError):
                return self.request("GET", "/readyz")[0] == 200
            return False

        wait_until(is_ready, seconds=SECONDS, what="the API server is ready", pause=0.3)

    def _start(self, name: str, **options: object) -> subprocess.Popen[bytes]:
        command = [program(name), *(f"--{key.replace('_', '-')}={value}" for key, value in options.items())]
        process = spawn(command, stderr=self._directory / f"{name}.log")
        self._stack.callback(end, process, patience=5)
        return process


class Kubelet:
    """Schedules, starts, probes and stops the pods of the API server, but only within `run_until`."""

    def __init__(self, control_plane: ControlPlane, host: Host) -> None:
        self.pods: dict[str, Pod] = {}
        self.stopped: list[tuple[str, int]] = []
        """The name and the exit status of each pod that was deleted."""
        self._api = control_plane
        self._host = host

    def run_until(self, condition: Callable[[], bool], what: str) -> None:
        def step() -> bool:
            for manifest in self._api.call("GET", f"{CORE}/pods")["items"]:
                self._synchronize(manifest)
            return condition()

        wait_until(step, seconds=SECONDS, what=what, pause=0.5)

    def _synchronize(self, manifest: Manifest) -> None:
        name = manifest["metadata"]["name"]
        path = f"{CORE}/pods/{name}"
        if "deletionTimestamp" in manifest["metadata"]:
            self.stopped.append((name, self.pods.pop(name).stop()))
            self._api.call("DELETE", path, {"gracePeriodSeconds": 0})
        elif name not in self.pods:
            self._api.call("POST", f"{path}/binding", {"metadata": {"name": name}, "target": {"name": "host"}})
            self.pods[name] = self._host.start(manifest, self._api.objects())
            self._api.call("PATCH", f"{path}/status", {"status": {"phase": "Running"}})
        elif not _is_ready(manifest) and self.pods[name].passes("startup") and self.pods[name].passes("readiness"):
            now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
            ready = {"type": "Ready", "status": "True", "lastTransitionTime": now}
            self._api.call("PATCH", f"{path}/status", {"status": {"conditions": [ready]}})


def _is_ready(pod: Manifest) -> bool:
    return any(condition["type"] == "Ready" for condition in pod["status"].get("conditions", ()))
