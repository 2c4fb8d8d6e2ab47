"""The image that the Dockerfile builds, with its default command and ports. `tools/soak image` runs this module.

It needs root and takes minutes, so its name keeps it out of every other run. With `OTTLA_IMAGE_DIRECTORY` the image is
kept there, and the next run does not build it again.
"""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from harness.compose import REPOSITORY
from harness.image import Image, ImageContainer

pytestmark = pytest.mark.timeout(3600)

OWN, APACHE = "/var/lib/ottla", "/tmp/kraft-combined-logs"
LIBRARIES = (
    "cel_expr_python.cel cryptography.x509 duckdb jwt obstore opentelemetry.trace psycopg pyarrow.compute "
    "pyiceberg.catalog.sql pymysql"
)


@pytest.fixture(scope="module")
def image() -> Iterator[Image]:
    with ExitStack() as stack:
        directory = Path(os.environ.get("OTTLA_IMAGE_DIRECTORY") or stack.enter_context(TemporaryDirectory()))
        directory.mkdir(exist_ok=True)
        yield Image(directory, stack)


@pytest.fixture
def stack(image: Image) -> Iterator[ExitStack]:
    with ExitStack() as running:
        yield running


@pytest.fixture
def volumes(image: Image) -> Iterator[Path]:
    with TemporaryDirectory(dir=image.directory) as directory:
        yield Path(directory)


def test_the_image_has_the_extras_and_the_compiled_modules(image: Image, volumes: Path, stack: ExitStack) -> None:
    container = ImageContainer(image, stack, {OWN: volumes / "own"})
    assert container.shell("id -u") == "10001"
    container.shell(f"python -c 'import {', '.join(LIBRARIES.split())}'")
    assert container.shell("python -c 'import ottla.records.scan as scan; print(scan.__file__)'").endswith(".so")
    extras = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    for_users = (needed for name in extras.keys() - {"dev", "docs", "interop", "test"} for needed in extras[name])
    wanted = {re.split(r"[^\w-]", requirement)[0] for requirement in for_users}
    installed = {line.partition("==")[0].lower().replace("_", "-") for line in container.shell("pip freeze").split()}
    assert wanted - installed <= {"ottla"}
    assert "pytest" not in installed


def test_a_record_outlives_its_container_on_a_volume_at_apaches_path(
    image: Image, volumes: Path, stack: ExitStack
) -> None:
    anonymous = volumes / "volumes"
    anonymous.mkdir()
    first = ImageContainer(image, stack, {OWN: anonymous / ("a" * 64), APACHE: volumes / "kafka"})
    assert not first.is_healthy()
    first.start()
    assert first.shell("kafka-topics --bootstrap-server localhost:9092 --describe") == ""
    first.shell('echo \'{"item": "tea"}\' | ottla produce orders')
    for port in image.config["ExposedPorts"]:
        first.shell(f"nc -z 127.0.0.1 {port.removesuffix('/tcp')}")
    first.shell("ottla schema list")
    assert first.stop() == 0
    assert not first.is_healthy()
    assert (volumes / "kafka" / ".kafka_cleanshutdown").exists()
    assert "is not used" not in first.log

    second = ImageContainer(image, stack, {OWN: anonymous / ("b" * 64), APACHE: volumes / "kafka"})
    second.start()
    assert "orders" in second.shell("/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --describe")
    assert second.shell("ottla query -o csv 'SELECT item FROM orders'").split() == ["item", "tea"]


def test_three_brokers_keep_their_data_on_a_volume_at_apaches_path(
    image: Image, volumes: Path, stack: ExitStack
) -> None:
    options = ("--brokers", "3", "--services", "none")
    first = ImageContainer(image, stack, {OWN: volumes / "own", APACHE: volumes / "kafka"})
    first.start(options=options)
    first.shell("echo tea | ottla produce orders")
    assert first.stop() == 0
    assert sorted(path.name for path in (volumes / "kafka").iterdir()) == ["broker", "broker-2", "broker-3"]

    second = ImageContainer(image, stack, {OWN: volumes / "next", APACHE: volumes / "kafka"})
    second.start(options=options)
    assert second.shell("ottla consume orders -n 1") == "tea"
    assert "volume" not in first.log + second.log


def test_a_volume_that_stays_unused_is_named_and_the_remedy_works(
    image: Image, volumes: Path, stack: ExitStack
) -> None:
    """An earlier image has left its data in its own volume, although another one was mounted."""
    earlier = ImageContainer(image, stack, {OWN: volumes / "own", APACHE: volumes / "kafka"})
    earlier.start(f"KAFKA_LOG_DIRS={OWN}/data")
    earlier.shell("echo tea | ottla produce orders")
    assert earlier.stop() == 0

    earlier.start()
    assert earlier.shell("ottla consume orders -n 1") == "tea"
    assert f"warning: the volume at {APACHE} is not used: the data is in {OWN}/data" in earlier.log
    assert earlier.stop() == 0
    earlier.shell(f"cp -a {OWN}/data/. {APACHE}")

    moved = ImageContainer(image, stack, {OWN: volumes / "next", APACHE: volumes / "kafka"})
    moved.start(re.findall(r"fix: set (KAFKA_LOG_DIRS=[^,]+)", earlier.log)[-1])
    assert moved.shell("ottla consume orders -n 1") == "tea"
    assert "is not used" not in moved.log
