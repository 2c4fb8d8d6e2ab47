"""A database of one history, as its application and its administrator see it: through the plain driver."""

import itertools
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

import psycopg
import pymysql
from msgspec import Struct

from harness import mariadb
from harness.histories.history import Setup
from harness.histories.servers import Server
from harness.mysql_cdc.servers import Mysql, replica_of
from harness.postgres import Postgres
from harness.processes import wait_until

Row = dict[str, Any]
DRIVER_ERRORS = (psycopg.Error, pymysql.Error)
POSTGRES_ROUTINES = """
CREATE TYPE mood AS ENUM ('ok', 'sad', 'né');
CREATE FUNCTION large(seed int) RETURNS text LANGUAGE sql
    AS 'SELECT string_agg(md5((seed * 1000 + n)::text), '' é'') FROM generate_series(1, 200) n';
CREATE PROCEDURE alter_publications(clause text) LANGUAGE plpgsql AS $$ DECLARE name text; BEGIN
    FOR name IN SELECT pubname FROM pg_publication WHERE pubname NOT LIKE '%inserts' LOOP BEGIN
        EXECUTE format('ALTER PUBLICATION %I %s', name, clause);
    EXCEPTION WHEN duplicate_object OR unique_violation OR undefined_object OR object_not_in_prerequisite_state
        THEN NULL;
    -- PostgreSQL does not lock a publication's options, so the connector's repair of them can make this fail.
    WHEN internal_error THEN IF SQLERRM <> 'tuple concurrently updated' THEN RAISE; END IF;
    END; END LOOP; END $$;
CREATE PROCEDURE drop_publications() LANGUAGE plpgsql AS $$ DECLARE name text; BEGIN
    FOR name IN SELECT pubname FROM pg_publication LOOP EXECUTE format('DROP PUBLICATION %I', name); END LOOP; END $$;
CREATE PROCEDURE replace_key(name regclass, key text) LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I, ADD %s', name,
        (SELECT conname FROM pg_constraint WHERE conrelid = name AND contype = 'p'), key); END $$;
"""
_server_ids = itertools.count(5000)


class Reference(Struct, frozen=True):
    """A foreign key from one column to the `id` of a table."""

    column: str
    parent: str
    on_delete: str


class SourceTable(Struct, frozen=True, kw_only=True):
    """A table at the end of a history."""

    name: str
    key: tuple[str, ...]
    rows: list[Row]
    unstreamed: tuple[str, ...] = ()
    """The generated columns that the server cannot stream. A copy may lack them, but may not have stale values."""
    root: str | None = None
    """The partitioned table of a partition."""
    is_partitioned: bool = False
    references: tuple[Reference, ...] = ()


class Database(ABC):
    """An empty database, which is dropped by `close`."""

    namespace: str
    """The part of a topic's name between the prefix and the table."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.name = server.create_database()
        self._connection: Any = server.connect(self.name)
        self._second_session: Any = None
        self._standby_stack = ExitStack()

    @property
    def has_open_transaction(self) -> bool:
        return self._second_session is not None

    def sql_in_second_session(self, *statements: str) -> None:
        """Run statements in a session that lasts until its COMMIT or ROLLBACK."""
        if self._second_session is None:
            self._second_session = self.server.connect(self.name)
        with self._second_session.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
        if statements[-1] in ("COMMIT", "ROLLBACK"):
            self._close_second_session()

    def sql(self, *statements: str) -> list[Row]:
        """Run statements, and return the rows of the last one."""
        with self._connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            names = [column[0] for column in cursor.description or ()]
            return [dict(zip(names, row, strict=True)) for row in cursor.fetchall()] if names else []

    def restart(self) -> None:
        """Kill the server, and start it again."""
        self.server.restart()
        self._reconnect()

    def rows(self, table: str) -> list[Row]:
        """Return the rows of a target's table, which a sink only creates for its first row."""
        self._reconnect()  # The server may be that of the source, and have been killed.
        return self.sql(f"SELECT * FROM {table}") if table in self.table_names() else []

    def close(self) -> None:
        self._close_second_session()
        self._connection.close()
        self._drop()
        self._standby_stack.close()

    def _close_second_session(self) -> None:
        if self._second_session is not None:
            self._second_session.close()
            self._second_session = None

    def _reconnect(self) -> None:
        self._close_second_session()
        self._connection.close()
        self._connection = self.server.connect(self.name)

    def _take_over(self, standby: Server) -> None:
        """Give the primary's address to a promoted standby."""
        self.server.kill()
        standby.port = self.server.port
        self.server = standby
        self.restart()

    @property
    @abstractmethod
    def jdbc_url(self) -> str: ...

    @abstractmethod
    def prepare(self, setup: Setup) -> None:
        """Create the routines that histories use, and give the connector's account its privileges."""

    @abstractmethod
    def source_config(self, setup: Setup, name: str) -> dict[str, str]:
        """Return the settings that a connector cannot do without."""

    @abstractmethod
    def table_names(self) -> list[str]: ...

    @abstractmethod
    def tables(self) -> list[SourceTable]: ...

    @abstractmethod
    def create_standby(self) -> None: ...

    @abstractmethod
    def disconnect_standby(self, meanwhile: Callable[[], object] | None) -> None:
        """`meanwhile` lets the connector work, if it is running."""

    @abstractmethod
    def promote_standby(self) -> None: ...

    @abstractmethod
    def _drop(self) -> None: ...


class PostgresDatabase(Database):
    server: Postgres
    namespace = "public"

    @property
    def jdbc_url(self) -> str:
        return f"jdbc:postgresql://127.0.0.1:{self.server.port}/{self.name}?user=test"

    def prepare(self, setup: Setup) -> None:
        self.sql(POSTGRES_ROUTINES, "CREATE TABLE marker (id int PRIMARY KEY)")
        if setup.role == "owner":
            self.sql(f"GRANT CREATE ON DATABASE {self.name} TO cdc", "ALTER TABLE marker OWNER TO cdc")
        elif setup.role == "reader":
            # An include list names the roots of partitioned tables.
            options = f"publish_via_partition_root = {'table.include.list' in setup.settings}"
            if self.server.version >= 18:
                options += ", publish_generated_columns = stored"
            self.sql("GRANT SELECT ON marker TO cdc", "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO cdc")
            self.sql(f"CREATE PUBLICATION everything FOR ALL TABLES WITH ({options})")

    def source_config(self, setup: Setup, name: str) -> dict[str, str]:
        config = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.user": "test" if setup.role == "superuser" else "cdc",
            "database.password": "unused",
            "database.dbname": self.name,
            "slot.name": name,
        }
        if setup.role == "reader":
            config["publication.name"] = "everything"
        return config

    def table_names(self) -> list[str]:
        return [row["tablename"] for row in self.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")]

    def tables(self) -> list[SourceTable]:
        unstreamed = "('v')" if self.server.version >= 18 else "('s')"
        found = self.sql(
            f"""SELECT relname, relkind = 'p' AS is_partitioned,
                (SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = c.oid) AS root,
                ARRAY(SELECT attname::text FROM pg_index JOIN pg_attribute ON attrelid = indrelid
                    WHERE indrelid = c.oid AND indisprimary AND attnum = ANY (indkey)) AS key,
                ARRAY(SELECT attname::text FROM pg_attribute
                    WHERE attrelid = c.oid AND attgenerated IN {unstreamed}) AS unstreamed
            FROM pg_class c WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') ORDER BY 1"""
        )
        return [
            SourceTable(
                name=table["relname"],
                key=tuple(table["key"]),
                rows=self.sql(f"SELECT * FROM {table['relname']}"),
                unstreamed=tuple(table["unstreamed"]),
                root=table["root"],
                is_partitioned=table["is_partitioned"],
                references=self._references(table["relname"]),
            )
            for table in found
        ]

    def _references(self, table: str) -> tuple[Reference, ...]:
        found = self.sql(
            f"""SELECT attname, confrelid::regclass::text,
                CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' ELSE 'NO ACTION' END
            FROM pg_constraint JOIN pg_attribute ON (attrelid, attnum) = (conrelid, conkey[1])
            WHERE contype = 'f' AND conrelid = '{table}'::regclass"""
        )
        return tuple(Reference(*row.values()) for row in found)

    def create_standby(self) -> None:
        self._standby = self._standby_stack.enter_context(self.server.standby())

    def disconnect_standby(self, meanwhile: Callable[[], object] | None) -> None:
        if self.server.version >= 17 and meanwhile is not None:
            for slot in self.sql("SELECT slot_name FROM pg_replication_slots WHERE failover AND active"):
                if slot["slot_name"].startswith("main"):
                    self._standby.synchronize_slot(slot["slot_name"], meanwhile)
        self._standby.cut_off()

    def promote_standby(self) -> None:
        self._standby.promote()
        self._take_over(self._standby)

    def _drop(self) -> None:
        def is_dropped() -> bool:
            # The server notices only after a moment that a slot's client has left.
            with suppress(psycopg.errors.ObjectInUse):
                self.server.value(f"DROP DATABASE {self.name} WITH (FORCE)")
                return True
            return False

        wait_until(is_dropped, seconds=60, what="the slots to be released")


class MysqlDatabase(Database):
    server: mariadb.Mariadb

    def __init__(self, server: Server) -> None:
        super().__init__(server)
        self.namespace = self.name

    @property
    def jdbc_url(self) -> str:
        account = f"user={mariadb.USER}&password={mariadb.PASSWORD}"
        return f"jdbc:mysql://127.0.0.1:{self.server.port}/{self.name}?{account}&useSSL=false"

    def prepare(self, setup: Setup) -> None:
        self.sql("CREATE TABLE marker (id int PRIMARY KEY)")
        if setup.role == "reader":
            self.sql(
                "DROP USER IF EXISTS cdc",
                f"CREATE USER cdc IDENTIFIED BY '{mariadb.PASSWORD}'",
                "GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO cdc",
                "GRANT SELECT ON * TO cdc",
            )

    def source_config(self, setup: Setup, name: str) -> dict[str, str]:
        kind = "mysql.MySqlConnector" if isinstance(self.server, Mysql) else "mariadb.MariaDbConnector"
        return {
            "connector.class": f"io.debezium.connector.{kind}",
            "database.user": mariadb.USER if setup.role == "superuser" else "cdc",
            "database.password": mariadb.PASSWORD,
            "database.server.id": str(next(_server_ids)),
            "database.include.list": self.name,
            "database.ssl.mode": "disabled",  # The handshake would take most of a history's time.
        }

    def table_names(self) -> list[str]:
        return [name for row in self.sql("SHOW TABLES") for name in row.values()]

    def tables(self) -> list[SourceTable]:
        return [
            SourceTable(
                name=name,
                key=tuple(self._key(name)),
                rows=self.sql(f"SELECT * FROM {name}"),
                references=self._references(name),
            )
            for name in self.table_names()
        ]

    def create_standby(self) -> None:
        self._replica = self._standby_stack.enter_context(replica_of(self.server))

    def disconnect_standby(self, meanwhile: Callable[[], object] | None) -> None:
        self._replica.catch_up()
        self._replica.cut_off()

    def promote_standby(self) -> None:
        self._take_over(self._replica.promote())

    def _references(self, table: str) -> tuple[Reference, ...]:
        found = self.sql(
            f"""SELECT k.column_name, k.referenced_table_name, r.delete_rule
            FROM information_schema.key_column_usage k JOIN information_schema.referential_constraints r
                ON r.constraint_name = k.constraint_name AND r.table_name = k.table_name
            WHERE k.table_schema = '{self.name}' AND r.constraint_schema = '{self.name}' AND k.table_name = '{table}'"""
        )
        return tuple(Reference(*row.values()) for row in found)

    def _key(self, table: str) -> Sequence[str]:
        return [row["Column_name"] for row in self.sql(f"SHOW INDEX FROM {table} WHERE Key_name = 'PRIMARY'")]

    def _drop(self) -> None:
        with self.server.connect() as connection:
            connection.query(f"DROP DATABASE {self.name}")


def new_database(server: Server) -> Database:
    return PostgresDatabase(server) if isinstance(server, Postgres) else MysqlDatabase(server)
