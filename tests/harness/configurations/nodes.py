"""Starts the nodes of a configuration, with Ottla or with Apache Kafka."""

import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import oracle
from harness.clusters import SERVER_FLAGS, START_SECONDS, class_path, read_properties
from harness.configurations.files import Installed
from harness.processes import end, first_line, spawn, wait_until

Process = subprocess.Popen[bytes]
_CLUSTER_ID = "Y29uZmlndXJhdGlvbnMtMQ"


def start_ottla(installed: Installed, party: str) -> Process:
    command = [sys.executable, "-P", str(Path(__file__).with_name("relocated_start.py")), str(installed.root)]
    if file := installed.file(party):
        command += ["--config", str(file)]
    if installed.scram_users and party == installed.nodes[0]:
        # In place of `kafka-storage format`.
        command += ["-c", f"ottla.bootstrap.scram.credentials={','.join(installed.scram_users)}"]
    variables = installed.variables(party) | {"OTTLA_LOG_LEVEL": "debug"}
    return spawn(command, stderr=installed.log(party), env=variables, cwd=installed.root)


@contextmanager
def on_ottla(installed: Installed) -> Iterator[None]:
    with _running(installed, start_ottla) as processes:
        for party, process in processes.items():
            assert first_line(process, seconds=START_SECONDS).startswith("ready "), installed.log(party).read_text()
        yield


@contextmanager
def on_apache(installed: Installed) -> Iterator[None]:
    with _running(installed, _start_apache) as processes:
        log = installed.log("server")

        def has_started() -> bool:
            for party, process in processes.items():
                assert process.poll() is None, installed.log(party).read_text()[-3000:]
            return "Kafka Server started" in log.read_text()

        wait_until(has_started, seconds=START_SECONDS, what="Apache Kafka to start", pause=0.1)
        yield


def run_java(installed: Installed, party: str, *program: str) -> None:
    """Run one of Apache Kafka's tools with the variables of a party."""
    process = _spawn_java(installed, party, *program)
    status = process.wait(START_SECONDS)
    end(process)
    assert status == 0, installed.log(party).read_text()[-3000:]


@contextmanager
def _running(installed: Installed, start: Callable[[Installed, str], Process]) -> Iterator[dict[str, Process]]:
    with ExitStack() as cleanup:
        processes = {}
        for party in installed.nodes:
            processes[party] = start(installed, party)
            cleanup.callback(end, processes[party], signal.SIGKILL)
        yield processes


def _start_apache(installed: Installed, party: str) -> Process:
    file = installed.file(party) or _write_as_the_images_do(installed, party)
    cluster_id = installed.variables(party).get("CLUSTER_ID", _CLUSTER_ID)
    options = [f"--cluster-id={cluster_id}", f"--config={file}"]
    if party == installed.nodes[0]:
        options += [f"--add-scram={user}" for user in installed.scram_users]
        options += ["--standalone"] if "controller.quorum.bootstrap.servers" in read_properties(file) else []
    run_java(installed, party, "kafka.tools.StorageTool", "format", *options)
    return _spawn_java(installed, party, "kafka.Kafka", str(file))


def _spawn_java(installed: Installed, party: str, *program: str) -> Process:
    variables, url = installed.variables(party), installed.provider_url
    flags = (
        *SERVER_FLAGS,
        "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
        f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}/keys,{url}/token",
        *variables.get("KAFKA_OPTS", "").split(),
    )
    command = [oracle.require_java(), *flags, "-cp", class_path(), *program]
    return spawn(command, stderr=installed.log(party), env=variables, cwd=installed.root)


def _write_as_the_images_do(installed: Installed, party: str) -> Path:
    """Turn variables into a file, without any of Ottla's code."""
    settings = {}
    for name, value in installed.variables(party).items():
        if not name.startswith("KAFKA_") or name == "KAFKA_OPTS":
            continue
        key = re.sub("^KAFKA_(CFG_)?", "", name).lower().replace("_", ".").replace("...", "-").replace("..", "_")
        secret = installed.root / "etc/kafka/secrets" / value
        if name.startswith("KAFKA_CFG_"):
            settings[key.replace("name.sasl.ssl.", "name.sasl_ssl.")] = value
        elif key.endswith(".filename"):
            settings[key.replace(".filename", ".location")] = str(secret)
        elif key.endswith(".credentials"):
            settings[key.replace(".credentials", ".password")] = secret.read_text()
        else:
            settings[key] = value
    file = installed.root / f"{party}.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file
