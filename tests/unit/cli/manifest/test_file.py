"""Reading and writing manifests."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.file.documents import ManifestError, parse_toml, parse_yaml
from ottla.cli.manifest.file.reading import read_manifest
from ottla.cli.manifest.file.writing import manifest_text
from ottla.cli.manifest.model import Manifest, Schema, Subject, Topic
from ottla.security.acls.model import AclBinding, Operation, ResourceType

TOML = """[topics."a.b"]
partitions = 2
config = { retention.ms = "1d", "cleanup.policy" = ["compact", "delete"], preallocate = true }

[schemas.s]
schema = '''
"int"
'''
"""
STREAM = "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s');"
ERRORS = [
    ("toml", "[topic.a]", "m.toml: topic: unknown key; did you mean topics?"),
    (
        "toml",
        "[topics.shop.orders]",
        "topics.shop.orders: unknown key; the keys are partitions, replicas, config. A name with",
    ),
    ("toml", "[[topics]]\nname = 'a'", "topics: expected a table of keys and values, not a list"),
    (
        "toml",
        "topics.a.partitions = 1.5",
        "topics.a.partitions: expected a whole number from 1 to 2147483647, not '1.5'",
    ),
    ("toml", "topics.a.partitions = true", "not 'true'"),
    ("toml", "topics.'a b' = {}", 'topics."a b": '),
    ("toml", "[topics.a]\n[topics.a]", "line 2"),
    ("toml", "topics.a.config = {a.b = 1, 'a.b' = 2}", "this setting is given twice"),
    ("toml", "topics.a.config.'retention.ms' = '7 fortnights'", 'config."retention.ms": retention.ms: '),
    ("toml", "topics.a.config.x = 2024-01-01", "put a date or a time in quotes"),
    ("toml", "schemas.s.file = 'none.avsc'", "schemas.s.file: "),
    ("toml", "schemas.s = {}", "give either file or schema"),
    ("toml", "schemas.s.compatibility = 'both'", "expected one of NONE, BACKWARD"),
    ("toml", "acls = [{user = 'a', allow = 'read', resources = []}]", "acls[1]: resources is missing or empty"),
    ("toml", "acls = [{user = 'a', allow = 'read', resources = 'topic:a', hosts = []}]", "hosts is missing or empty"),
    ("toml", "acls = [{user = 'a', allow = 'reed', resources = 'topic:a'}]", "acls[1]: unknown operation 'reed'"),
    ("toml", "quotas = [{ip = '10.0.0.1', producer_byte_rate = 1}]", "Invalid configuration key"),
    ("toml", "connectors.c.config = {name = 'd', 'connector.class' = 'X'}", "its config has the name 'd'"),
    ("toml", "sql.statements = 'DROP STREAM s;'", "sql.statements, line 1: a manifest has only CREATE"),
    ("toml", "sql.statements = \"SET 'num.stream.threads'='4';\"", "num.stream.threads has no effect"),
    ("toml", f'sql.statements = "{STREAM}\\n{STREAM}"', "line 2: S is declared twice"),
    (
        "toml",
        "sql.statements = 'CREATE STREAM a AS SELECT * FROM b; CREATE STREAM b AS SELECT * FROM a'",
        "read each other",
    ),
    ("yaml", "topics:\n  a: {}\n  a: {}", "m.yaml, line 3: topics: a is given twice; also in line 2"),
    ("yaml", "topics:\n  a:\n    partitions: 010", "line 3: topics.a.partitions: expected a whole number"),
    ("yaml", "topics:\n  a:\n    config:\n      x:", "the value is missing"),
    ("yaml", "topics:\n  a:\n    config:\n      x: {y}", "put text with braces in quotes"),
    ("yaml", "topics:\n\ta: {}", "line 2: not valid YAML"),
    ("yaml", "topics: !!set {a}", "tags are not supported"),
    ("yaml", "topics: &a {b: *a}", "an alias refers to itself"),
    ("yaml", "topics: {}\n---\ngroups: {}", "expected a single document"),
    ("yaml", "topics:\n  a:\n    partitions:\xa02", "Line 3 has a no-break space"),
    ("json", "{}", "the name of a manifest ends with"),
]


def read(directory: Path, suffix: str, content: str | bytes) -> Manifest:
    if suffix == "yaml":
        pytest.importorskip("yaml")
    path = directory / f"m.{suffix}"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return read_manifest(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_file_means_the_same_however_it_was_saved(tmp_path: Path, encoding: str, line_end: str) -> None:
    config = {"retention.ms": "86400000", "cleanup.policy": "compact,delete", "preallocate": "true"}
    assert read(tmp_path, "toml", TOML.replace("\n", line_end).encode(encoding)) == Manifest(
        topics={"a.b": Topic(partitions=2, config=config)},
        schemas={"s": Subject(versions=(Schema(text='"int"\n', type="AVRO"),))},
    )


def test_yaml_values_are_what_they_spell(tmp_path: Path) -> None:
    spellings = ["no", "1e3", "0123", "1.10", "12:30", "2024-01-01", "0x1F"]
    text = "topics:\n  no: &base {partitions: 2}\n  on: {<<: *base, replicas: 3}\n  bare:\n"
    text += "connectors:\n  c:\n    config:\n      connector.class: X\n"
    manifest = read(tmp_path, "yaml", text + "".join(f"      {each}: {each}\n" for each in spellings))
    assert manifest.topics == {"no": Topic(partitions=2), "on": Topic(partitions=2, replicas=3), "bare": Topic()}
    assert manifest.connectors["c"] == {"connector.class": "X"} | {each: each for each in spellings}


@pytest.mark.parametrize(("suffix", "text", "message"), ERRORS)
def test_an_error_has_its_place_and_its_cause(tmp_path: Path, suffix: str, text: str, message: str) -> None:
    with pytest.raises(ManifestError) as raised:
        read(tmp_path, suffix, text)
    assert message in str(raised.value)


def test_the_example_of_the_reference_is_valid(tmp_path: Path) -> None:
    page = (Path(__file__).parents[4] / "docs/reference/manifest.md").read_text()
    files = {"money.proto": "message M {}", "order.proto": "message O {}", "revenue.sql": STREAM}
    for name, text in (files | {"archive.json": '{"connector.class": "X", "topics": "t"}'}).items():
        (tmp_path / name).write_text(text)
    manifest = read(tmp_path, "yaml", page.partition("```yaml\n")[2].partition("```")[0])
    assert manifest.connectors == {"shop-archive": {"connector.class": "X", "topics": "shop.orders"}}
    assert manifest.schemas["shop.money"].versions[0].type == "PROTOBUF"
    assert manifest.is_owner("acls", "shop-web")


@pytest.mark.parametrize("suffix", ["toml", "yaml"])
@given(text=st.text(min_size=1, max_size=100) | st.text("'\"\\\n\r\t #:-|a\x85", min_size=1, max_size=100))
def test_any_text_is_written_so_that_it_is_read_back(suffix: str, text: str) -> None:
    if suffix == "yaml":
        pytest.importorskip("yaml")
    subject = Subject(versions=(Schema(text=text, type="AVRO"),))
    written = manifest_text(Manifest(schemas={text: subject}, groups={"g": {"k": text}}), suffix, Findings())
    parts = {"toml": parse_toml, "yaml": parse_yaml}[suffix](written, "m").table()
    assert parts["schemas"].table()[text].table()["schema"].text() == text
    assert parts["groups"].table()["g"].table()["config"].table()["k"].text() == text


def test_an_acl_that_would_be_read_as_another_is_left_out(tmp_path: Path) -> None:
    kept = AclBinding(ResourceType.TRANSACTIONAL_ID, "*", "User:CN=a,O=b", Operation.WRITE, host="10.0.0.1")
    literal_star = AclBinding(ResourceType.GROUP, "a*", "User:a", Operation.READ)
    findings = Findings()
    assert read(tmp_path, "toml", manifest_text(Manifest(acls=(kept, literal_star)), "toml", findings)).acls == (kept,)
    assert len(findings.warnings) == 1
