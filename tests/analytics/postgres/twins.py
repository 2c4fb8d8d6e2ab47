"""A gateway and a PostgreSQL with the same tables, and the comparison of their answers about the catalog."""

from dataclasses import dataclass

from analytics.postgres.serving import ORDER, ORDER_SCHEMA, psycopg
from ottla.client.sync import Admin, Producer
from ottla.formats import AvroSerializer

RECORD_COLUMNS = "_partition int4, _offset int8, _timestamp timestamptz, _headers json"
TABLES = {
    "orders": (
        "_key text, id int8, paid bool, note text, price numeric(30, 4), ratio float8, raw bytea, due date,"
        " clock time, placed timestamptz, sizes int4[], address json, counts json"
    ),
    '"Web.clicks-2"': '_key text, "userId" text, "order" bool',
}
# Storage and ownership, of which topics have none; and the number of columns, which would need a sample of each topic.
UNCOMPARED = {
    *("reltype", "relam", "relfilenode", "reltoastrelid", "relfrozenxid", "relminmxid", "relacl", "relnatts"),
    *("nspowner", "nspacl", "datfrozenxid", "datminmxid", "datdba", "datacl", "spcowner", "typowner"),
    *("is_insertable_into", "is_updatable"),
}
OIDS = """
    SELECT oid, relname || ' in ' || (SELECT nspname FROM pg_namespace n WHERE n.oid = relnamespace) FROM pg_class
    UNION ALL SELECT oid, nspname FROM pg_namespace WHERE nspname IN ('latest', 'information_schema')
    UNION ALL SELECT oid, 'the user' FROM pg_roles WHERE rolname = 'ottla'
    UNION ALL SELECT oid, 'the database' FROM pg_database WHERE datname = 'ottla'
"""


def create_topics(bootstrap, registry_url):
    with Admin(bootstrap) as admin:
        for topic in ("orders", "Web.clicks-2"):
            admin.create_topic(topic, partitions=1)
    with Producer(bootstrap, value_serializer=AvroSerializer(registry_url, ORDER_SCHEMA)) as producer:
        producer.send("orders", ORDER, key=b"a")
    with Producer(bootstrap) as producer:
        producer.send("Web.clicks-2", b'{"userId": "u", "order": true}', key=b"a")


def create_tables(server_url):
    """Create the database `ottla`, whose user of that name owns the tables but may only read them."""
    with psycopg.connect(f"{server_url}/postgres?user=test", autocommit=True) as connection:
        connection.execute("CREATE ROLE ottla LOGIN")
        connection.execute("CREATE DATABASE ottla")
    with psycopg.connect(f"{server_url}/ottla?user=test", autocommit=True) as connection:
        connection.execute("CREATE SCHEMA latest; GRANT USAGE ON SCHEMA latest TO ottla")
        connection.execute("COMMENT ON SCHEMA public IS NULL; ALTER DATABASE ottla SET search_path = public")
        connection.execute("ALTER DATABASE ottla SET TimeZone = UTC")
        for schema in ("public", "latest"):
            for name, columns in TABLES.items():
                table = f"{schema}.{name}"
                connection.execute(f"CREATE TABLE {table} ({columns}, {RECORD_COLUMNS})")
                connection.execute(f"ALTER TABLE {table} OWNER TO ottla")
                connection.execute(f"REVOKE ALL ON {table} FROM ottla; GRANT SELECT ON {table} TO ottla")


@dataclass
class Side:
    """A connection to one of the two."""

    connection: psycopg.Connection

    def __post_init__(self):
        self.names = dict(self.connection.execute(OIDS).fetchall())
        self.oids = {name: oid for oid, name in self.names.items()}

    def answer(self, statement):
        """Return the names of the columns, and the rows as text, with the name of each object in place of its OID."""
        statement = statement.replace(":orders", str(self.oids["orders in public"]))
        result = self.connection.pgconn.exec_(statement.encode())
        assert not result.error_message, result.error_message.decode()
        names = [result.fname(column).decode() for column in range(result.nfields)]
        columns = [column for column, name in enumerate(names) if name not in UNCOMPARED]
        rows = [
            [(names[column], self._cell(result, row, column)) for column in columns] for row in range(result.ntuples)
        ]
        return names, rows if "ORDER BY" in statement.upper() else sorted(rows, key=str)

    def _cell(self, result, row, column):
        value = result.get_value(row, column)
        if value is not None and result.ftype(column) == psycopg.postgres.types["oid"].oid:
            return self.names.get(int(value), value)
        return value
