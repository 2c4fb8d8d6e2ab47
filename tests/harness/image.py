"""The image of the Dockerfile, built and run by buildah without a container engine or a registry. It needs root.

The base images are stand-ins under the names that the Dockerfile uses: Debian's packages of the same release, with
conda-forge's Python. They take their packages from where the host's apt and pip do. A container is a chroot with the
image's user and variables, and the containers share a network namespace that has only a loopback interface.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from harness.compose import REPOSITORY
from harness.processes import end, first_line, spawn, wait_until

NAME = "ottla"
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
RUN_TIME_PACKAGES = "ca-certificates"
BUILD_PACKAGES = "gcc libc6-dev"


class Image:
    """An image in a storage of its own below `directory`."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        for tool in ("buildah", "debootstrap", "micromamba", "ip", "nsenter"):
            assert shutil.which(tool), f"{tool} is missing: run `tools/servers install DIRECTORY containers`"
        self.directory = directory
        storage = ("--root", directory / "storage", "--runroot", directory / "run", "--storage-driver", "vfs")
        (directory / "tmp").mkdir(exist_ok=True)
        self.buildah = ["env", f"TMPDIR={directory / 'tmp'}", "BUILDAH_ISOLATION=chroot", "buildah", *map(str, storage)]
        full, slim = re.findall(r"^FROM (\S+)", (REPOSITORY / "Dockerfile").read_text(), re.MULTILINE)
        if f"/{full}" not in self.call("images", "--format", "{{.Name}}:{{.Tag}}"):
            self._make_bases(full, slim)
        if f"localhost/{NAME}" not in self.call("images", "--format", "{{.Name}}").split():
            self.call("build", "--pull-never", "--format", "docker", "--tag", NAME, REPOSITORY)
        self.config = json.loads(self.call("inspect", "--type", "image", NAME))["Docker"]["config"]
        holder = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec sleep infinity"]
        network = spawn(holder, stderr=directory / "network.log")
        stack.callback(end, network)
        assert first_line(network, seconds=30) == "up", (directory / "network.log").read_text()
        self.in_network = ["nsenter", f"--net=/proc/{network.pid}/ns/net"]

    def call(self, *arguments: str | Path) -> str:
        return _output([*self.buildah, *map(str, arguments)])

    def _make_bases(self, full: str, slim: str) -> None:
        base = self.call("from", "scratch")
        root = Path(self.call("mount", base))
        version, _, release = slim.removeprefix("python:").split("-")
        _output(["debootstrap", "--variant=minbase", f"--include={RUN_TIME_PACKAGES}", release, str(root), _mirror()])
        shutil.rmtree(root / "usr/local")
        prefix = ["--prefix", str(root / "usr/local"), "--relocate-prefix", "/usr/local", "--always-copy"]
        _output(["micromamba", "create", "-y", "-q", *prefix, "-c", "conda-forge", f"python={version}"])
        _output(["cp", CERTIFICATES, f"{root}{CERTIFICATES}"])
        (root / "etc/apt/apt.conf.d/host").write_text(_output(["apt-config", "dump", "Acquire"]) + "\n")
        self.call("config", "--env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
        self.call("run", base, "apt-get", "clean")
        self.call("commit", "--format", "docker", base, slim)

        install = f"apt-get update && apt-get install --yes --no-install-recommends {BUILD_PACKAGES} && apt-get clean"
        self.call("run", base, "sh", "-c", install)
        (root / "etc/pip.conf").write_text(_pip_configuration())
        self.call("commit", "--format", "docker", "--rm", base, full)


class ImageContainer:
    """A container of the image, with `volumes` by their paths in it. A new volume gets the owner of its path."""

    def __init__(self, image: Image, stack: ExitStack, volumes: Mapping[str, Path]) -> None:
        self._image = image
        self._stack = stack
        name = image.call("from", "--pull-never", NAME)
        stack.callback(image.call, "rm", name)
        self.root = Path(image.call("mount", name))
        self._log = image.directory / f"{name}.log"
        self._log.write_text("")
        for path, volume in volumes.items():
            if not volume.exists():
                _output(["cp", "--archive", f"{self.root}{path}", str(volume)])
            if path in image.config["Volumes"]:
                # Otherwise each run would mount, at random, either this volume or buildah's own for the VOLUME.
                image.call("config", "--volume", f"{path}-", name)
        mounts = (f"--volume={volume}:{path}" for path, volume in volumes.items())
        self._run = [*image.in_network, *image.buildah, "run", *mounts, name, "--"]
        self._process: subprocess.Popen[bytes]

    def start(self, *variables: str, options: Sequence[str] = ()) -> None:
        """Run the image's entry point with its command, and wait until its health check passes."""
        config = self._image.config
        command = ["env", *variables, *config["Entrypoint"], *config["Cmd"], *options]
        self._process = spawn([*self._run, *command], stderr=self._log)
        self._stack.callback(self.stop)

        def has_started() -> bool:
            assert self._process.poll() is None, self.log
            return self.is_healthy()

        wait_until(has_started, seconds=120, what="the container is healthy", pause=0.5)

    def stop(self) -> int:
        """Send SIGTERM to the container's first process, as an engine does. Return its exit status."""
        if self._process.poll() is None:
            processes = _descendants(self._process.pid)
            os.kill(next(pid for pid in processes if b"/bin/ottla" in _arguments(pid)[1]), signal.SIGTERM)
            self._process.wait(60)
        return end(self._process)

    def is_healthy(self) -> bool:
        _, *check = self._image.config["Healthcheck"]["Test"]
        return self.run(*check).returncode == 0

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self._run, *command], input="", capture_output=True, text=True, check=False)

    def shell(self, line: str) -> str:
        """Return the output of a line that has to succeed."""
        return _output([*self._run, "sh", "-ec", line])

    @property
    def log(self) -> str:
        return self._log.read_text()


def _descendants(pid: int) -> list[int]:
    """Unlike `processes.descendants`, this includes the children of all threads: buildah is a Go program."""
    children = (child for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split())
    return [found for child in map(int, children) for found in (child, *_descendants(child))]


def _arguments(pid: int) -> list[bytes]:
    return [*Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"), b""]


def _mirror() -> str:
    """Return the address of the Debian archive that the host's apt uses."""
    return _output(["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]).split()[0]


def _pip_configuration() -> str:
    """Return the host's settings for where pip finds packages, as a file."""
    settings = dict(
        re.findall(r"^\S+\.([\w-]+)='(.*)'$", _output([sys.executable, "-m", "pip", "config", "list"]), re.MULTILINE)
    )
    sources = {
        key: settings[key] for key in ("index-url", "extra-index-url", "trusted-host", "proxy") if key in settings
    }
    return "[global]\n" + "".join(f"{key} = {value}\n" for key, value in (sources | {"cert": CERTIFICATES}).items())


def _output(command: Sequence[str]) -> str:
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout.strip()
