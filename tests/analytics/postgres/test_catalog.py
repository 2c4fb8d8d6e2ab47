"""The catalog answers as a PostgreSQL does that has tables of the same shape."""

import pickle
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

from analytics.postgres.serving import COLUMNS, ORDER, PASSWORD, psycopg, serving
from analytics.postgres.twins import Side, create_tables, create_topics
from harness import clusters
from ottla.client.sync import Admin, Producer

LISTINGS = Path(__file__).with_name("listings.sql").read_text(encoding="utf-8").split(";\n")[:-1]


@pytest.fixture
def own_bootstrap(tmp_path_factory):
    """A node without the topics of other tests."""
    node = clusters.OttlaNode(tmp_path_factory.mktemp("catalog") / "data")
    node.start()
    yield node.bootstrap
    node.stop()


@pytest.fixture(scope="module")
def theirs(real_server):
    if real_server.version != 15:
        pytest.skip("the gateway has the catalog of PostgreSQL 15")
    url = f"postgresql://127.0.0.1:{real_server.port}"
    create_tables(url)
    with psycopg.connect(f"{url}/ottla?user=ottla", autocommit=True) as connection:
        yield Side(connection)


@pytest.fixture
def gateway(own_bootstrap, registry_url):
    with serving(own_bootstrap, registry_url) as served, served.connect() as connection:
        yield connection


def test_dashboards_and_browsers_get_postgresqls_answers(gateway, theirs, own_bootstrap, registry_url):
    create_topics(own_bootstrap, registry_url)
    ours = Side(gateway)
    for statement in LISTINGS:
        assert ours.answer(statement) == theirs.answer(statement), statement


def test_adbc_and_polars(gateway, own_bootstrap, registry_url):
    for module in ("adbc_driver_postgresql", "connectorx", "polars"):
        pytest.importorskip(module)
    create_topics(own_bootstrap, registry_url)
    url = f"postgresql://ottla:{PASSWORD}@127.0.0.1:{gateway.info.port}/ottla"
    command = [sys.executable, Path(__file__).with_name("arrow_clients.py"), url, *ORDER]
    done = subprocess.run(command, capture_output=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr.decode()
    # Both return JSON as text, and ADBC does the same with decimals.
    row = ORDER | {"address": '{"city":"Oslo"}', "counts": '{"a":1}'}
    assert pickle.loads(done.stdout) == {
        "adbc": [row | {"price": str(ORDER["price"])}],
        "parameter": [("a",)],
        "schema": COLUMNS,
        "tables": {"orders": len(COLUMNS), "Web.clicks-2": 7},
        "polars": [row | {"price": Decimal("1.25")}],
        "csv": [(ORDER["id"], ORDER["note"])],
    }


def test_each_relation_has_postgresqls_columns(gateway, theirs):
    relations = theirs.connection.execute(
        "SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'v') AND oid < 16384 AND relname !~ '^_'"
    )
    for (relation,) in relations.fetchall():
        names = theirs.connection.execute(
            "SELECT attname FROM pg_attribute WHERE attrelid = %s::regclass AND attnum > 0 ORDER BY attnum", [relation]
        )
        columns = gateway.execute(f"SELECT * FROM {relation}").description
        assert [(column.name,) for column in columns] == names.fetchall(), relation


def test_the_generated_file_is_current(theirs):
    import generate_postgres_catalog as generator

    assert generator.TARGET.read_text(encoding="utf-8") == generator.render(theirs.connection)


def test_an_unreadable_topic_does_not_fail_a_listing_even_if_it_is_the_only_one(gateway, own_bootstrap):
    with Admin(own_bootstrap) as admin:
        admin.create_topic("unreadable", partitions=1)
    with Producer(own_bootstrap) as producer:
        producer.send("unreadable", (30583).to_bytes(5) + b"abcd")
    warnings = []
    gateway.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    assert gateway.execute("SELECT * FROM information_schema.columns WHERE table_schema = 'public'").rowcount == 0
    assert [warning.partition(":")[0] for warning in warnings] == ["the columns of public.unreadable are missing"]


def test_set_config_is_called_only_for_a_row(client):
    change = "SELECT set_config('application_name', %s, false) FROM pg_show_all_settings() WHERE name = %s"
    assert client.execute(change, ["called", "jit"]).fetchall() == [("called",)]
    assert client.execute(change, ["not called", "missing"]).fetchall() == []
    assert client.execute("SHOW application_name").fetchone() == ("called",)


def test_a_session_can_have_floats_for_fractions_without_a_schema(served, ottla_bootstrap, make_ottla_topic):
    for module in ("adbc_driver_postgresql", "connectorx", "polars"):
        pytest.importorskip(module)
    topic = make_ottla_topic(prefix="prices")
    with Producer(ottla_bootstrap) as producer:
        producer.send_many(topic, [b'{"a": 0.1}', b'{"a": 0.2}'])
    program = """if True:
        import sys, polars
        for engine in ("connectorx", "adbc"):
            print(polars.read_database_uri(*sys.argv[1:], engine=engine).rows())
    """
    url = f"{served.url}?options=-cfractions%3Ddouble"
    command = [sys.executable, "-c", program, f"SELECT a, a / 1e11 AS b FROM {topic} WHERE a < 0.15", url]
    done = subprocess.run(command, capture_output=True, check=False, timeout=120, text=True)
    assert done.stdout.splitlines() == [str([(0.1, 0.1 / 1e11)])] * 2, done.stderr
    with served.connect() as client:
        listed = "SELECT data_type FROM information_schema.columns WHERE table_name = %s AND column_name = 'a'"
        for setting, kind, total in (("double", "double precision", 0.1 + 0.2), ("DEFAULT", "numeric", Decimal("0.3"))):
            client.execute(f"SET fractions TO {setting}")
            assert set(client.execute(listed, [topic])) == {(kind,)}
            assert client.execute(f"SELECT sum(a) FROM {topic}").fetchall() == [(total,)]


def test_a_warning_of_the_catalog_advises_options_of_the_command(ottla_bootstrap, orders):
    with serving(ottla_bootstrap, None) as served, served.connect() as client:
        notices = []
        client.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        client.execute("SELECT column_name FROM information_schema.columns WHERE table_name = %s", [orders])
    assert "registry with --registry," in notices[0]
