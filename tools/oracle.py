"""Apache Kafka's jars, the oracle that tests and benchmarks compare with.

`python tools/oracle.py` prints the directory that holds them, after fetching them through Maven when they are missing.
`OTTLA_KAFKA_LIBS` names a directory that has them already; otherwise they live in the cache, which is
`OTTLA_ORACLE_CACHE` or `.oracle` in this repository. Their directory is named by Kafka's version, so checkouts with
different oracles can share a cache.

`python tools/oracle.py NAME` does the same for another set of jars in `JAR_SETS`, which has a directory of its own.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

KAFKA_VERSION = "4.4.0"
PREVIOUS_KAFKA_VERSION = "4.3.1"
"""The oldest release that must open the directories which Ottla formats."""
MIRROR_VERSION = "4.3.1"
"""connect-mirror-client 4.4.0 could not be fetched."""
DEBEZIUM_VERSION = "3.7.1.Final"
FLINK_VERSION = "2.2.1"
REPOSITORY = Path(__file__).resolve().parent.parent

Artifacts = tuple[tuple[str, str, str, str], ...]

# Artifact and classifier; Maven adds their dependencies. These contain the logging interface but no implementation,
# hence slf4j-simple. kafka-streams and the test classifiers contain the verifier programs, and
# kafka-streams-test-utils contains TopologyTestDriver.
ARTIFACTS: Artifacts = (
    ("org.apache.kafka", "kafka_2.13", KAFKA_VERSION, ""),
    ("org.apache.kafka", "kafka-tools", KAFKA_VERSION, ""),
    ("org.apache.kafka", "kafka-streams", KAFKA_VERSION, ""),
    ("org.apache.kafka", "kafka-streams-test-utils", KAFKA_VERSION, ""),
    ("org.apache.kafka", "kafka-clients", KAFKA_VERSION, "test"),
    ("org.apache.kafka", "kafka-clients", KAFKA_VERSION, "test-fixtures"),
    ("org.apache.kafka", "kafka-streams", KAFKA_VERSION, "test"),
    ("org.apache.kafka", "kafka-streams", KAFKA_VERSION, "test-fixtures"),
    ("org.slf4j", "slf4j-simple", "1.7.36", ""),
)
JAR_SETS: dict[str, Artifacts] = {
    "kafka-4.3": (
        ("org.apache.kafka", "kafka_2.13", PREVIOUS_KAFKA_VERSION, ""),
        ("org.slf4j", "slf4j-simple", "1.7.36", ""),
    ),
    "mirror": (
        ("org.apache.kafka", "connect-mirror-client", MIRROR_VERSION, ""),
        ("org.slf4j", "slf4j-simple", "1.7.36", ""),
    ),
    "flink": (
        ("org.apache.flink", "flink-clients", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-connector-base", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-json", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-table-api-java-bridge", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-table-planner-loader", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-table-runtime", FLINK_VERSION, ""),
        ("org.apache.flink", "flink-sql-connector-kafka", "5.0.0-2.2", ""),
        ("org.slf4j", "slf4j-simple", "1.7.36", ""),
    ),
    "iceberg": (
        ("org.apache.iceberg", "iceberg-kafka-connect-transforms", "1.10.0", ""),
        ("org.apache.kafka", "connect-json", KAFKA_VERSION, ""),
        ("org.apache.kafka", "connect-transforms", KAFKA_VERSION, ""),
        ("org.slf4j", "slf4j-simple", "1.7.36", ""),
    ),
    "debezium": (
        ("io.debezium", "debezium-embedded", DEBEZIUM_VERSION, ""),
        ("io.debezium", "debezium-connector-postgres", DEBEZIUM_VERSION, ""),
        ("io.debezium", "debezium-connector-mysql", DEBEZIUM_VERSION, ""),
        ("io.debezium", "debezium-connector-mariadb", DEBEZIUM_VERSION, ""),
        ("org.slf4j", "slf4j-simple", "1.7.36", ""),
    ),
}


class OracleMissing(Exception):
    """The jars, Java or Maven are missing. The message tells what to do."""


def require_java() -> str:
    """Return the `java` executable. Raises `OracleMissing`."""
    java = shutil.which("java")
    if java is None:
        raise OracleMissing("no `java` on PATH (the tests run Apache Kafka on Java 25)")
    return java


def cache() -> Path:
    """Return the directory for downloads of the tests."""
    return Path(os.environ.get("OTTLA_ORACLE_CACHE") or REPOSITORY / ".oracle")


def libraries(*, fetch: bool = True) -> Path:
    """Return the directory of the jars. If they are missing, download them with `fetch`, else raise `OracleMissing`."""
    given = os.environ.get("OTTLA_KAFKA_LIBS")
    directory = Path(given) if given else cache() / f"kafka-{KAFKA_VERSION}"
    missing = _missing(directory, ARTIFACTS)
    if not missing:
        return directory
    if given:
        raise OracleMissing(f"OTTLA_KAFKA_LIBS={given} has no {missing[0]}")
    if not fetch:
        raise OracleMissing(f"{missing[0]} is not fetched yet: run `python tools/oracle.py`")
    _fetch(directory, ARTIFACTS)
    # The JVM ignores a class data sharing archive that was made for another class path. The tests make new ones.
    for archive in class_archives(directory).glob("*.jsa"):
        archive.unlink(missing_ok=True)
    return directory


def class_archives(jars: Path) -> Path:
    """Return the directory of the JVM's class data sharing archives for a directory of jars."""
    return cache() / "classes" / jars.name


def jar_set(name: str, *, fetch: bool = True) -> Path:
    """Like `libraries`, for one of `JAR_SETS`."""
    directory = cache() / name
    if missing := _missing(directory, JAR_SETS[name]):
        if not fetch:
            raise OracleMissing(f"{missing[0]} is not fetched yet: run `python tools/oracle.py {name}`")
        _fetch(directory, JAR_SETS[name])
    return directory


def compiled(*sources: Path, against: str | None = None) -> str:
    """Compile Java sources, unless the cache has them, and return the class path that runs them.

    They are compiled against Apache Kafka's jars, or `against` one of `JAR_SETS`. Raises `OracleMissing` without a JDK,
    and `ValueError` with the compiler's messages.
    """
    jars = f"{libraries(fetch=False) if against is None else jar_set(against, fetch=False)}{os.sep}*"
    digest = hashlib.sha256(b"\0".join([KAFKA_VERSION.encode(), *(source.read_bytes() for source in sorted(sources))]))
    classes = cache() / "compiled" / digest.hexdigest()[:16]
    if not classes.is_dir():
        javac = shutil.which("javac")
        if javac is None:
            raise OracleMissing("no `javac` on PATH (a JDK 25 or newer compiles the Java programs of the tests)")
        classes.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=classes.parent) as scratch:
            target = Path(scratch) / "classes"
            command = [javac, "-J-XX:TieredStopAtLevel=1", "-proc:none", "--release", "25", "-cp", jars]
            done = subprocess.run([*command, "-d", target, *sources], capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise ValueError(f"the Java sources do not compile:\n{done.stderr}")
            try:
                target.rename(classes)
            except OSError:
                if not classes.is_dir():  # Otherwise another process has compiled the same sources in the meantime.
                    raise
    return f"{classes}{os.pathsep}{jars}"


def _missing(directory: Path, artifacts: Artifacts) -> list[str]:
    names = ("-".join(filter(None, coordinates)) + ".jar" for _, *coordinates in artifacts)
    return [name for name in names if not (directory / name).is_file()]


def _fetch(directory: Path, artifacts: Artifacts) -> None:
    maven = shutil.which("mvn")
    if maven is None:
        raise OracleMissing("no `mvn` on PATH to fetch the jars (for Apache Kafka's, OTTLA_KAFKA_LIBS also works)")
    directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=directory.parent) as scratch:
        pom = Path(scratch) / "pom.xml"
        pom.write_text(_pom(artifacts))
        target = Path(scratch) / "libs"
        command = [maven, "-q", "-B", "-f", str(pom), "dependency:copy-dependencies", "-DincludeScope=runtime"]
        done = subprocess.run([*command, f"-DoutputDirectory={target}"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise OracleMissing(f"Maven could not fetch the jars: {(done.stdout + done.stderr)[-400:]}")
        # If another process has finished the same download in the meantime, use its result.
        if missing := _missing(directory, artifacts):
            _install(target, directory, missing)


def _install(fetched: Path, directory: Path, missing: list[str]) -> None:
    """Make `directory` hold the fetched jars. Jars that it has already stay in place: running tests may use them."""
    directory.mkdir(exist_ok=True)
    wanted = {jar.name for jar in fetched.iterdir()}
    present = {jar.name for jar in directory.iterdir()}
    for name in present - wanted:
        (directory / name).unlink(missing_ok=True)
    # The missing artifacts come last, so that an interrupted run leaves a cache that is recognized as incomplete.
    for name in sorted(wanted - present, key=missing.__contains__):
        (fetched / name).replace(directory / name)


def _pom(artifacts: Artifacts) -> str:
    rows = []
    for group, artifact, version, classifier in artifacts:
        extra = f"<classifier>{classifier}</classifier>" if classifier else ""
        rows.append(
            f"<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>"
            f"<version>{version}</version>{extra}</dependency>"
        )
    return (
        '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
        "<groupId>ottla</groupId><artifactId>oracle</artifactId><version>1</version>"
        f"<dependencies>{''.join(rows)}</dependencies></project>\n"
    )


def main() -> int:
    """Print the directory of the jars; say what is missing on stderr and exit 1."""
    parser = argparse.ArgumentParser(description="Fetch jars through Maven and print their directory.")
    parser.add_argument("name", nargs="?", choices=JAR_SETS, help="a set of jars other than Apache Kafka's")
    name = parser.parse_args().name
    try:
        require_java()
        print(libraries() if name is None else jar_set(name))
    except OracleMissing as missing:
        print(f"oracle: {missing}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
