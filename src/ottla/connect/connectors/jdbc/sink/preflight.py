"""The check of a sink's database before the connector is created. It changes nothing."""

from collections.abc import Iterator
from contextlib import closing

from ottla.connect.api import Finding, TaskContext
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.local_paths import unwritable


def preflight(address: Address, context: TaskContext, *, creates: bool) -> Iterator[Finding]:
    """Yield what would keep a sink from writing, or with ``creates`` from creating tables."""
    if address.dialect == "sqlite":  # A connection would create the file.
        path = context.directories.resolve(address.options["path"])
        yield from unwritable(path if path.exists() else path.parent)
        return
    with closing(connect(address, context.directories, is_confined=context.is_confined)) as database:
        check = _postgres_findings if database.dialect == "postgres" else _mysql_findings
        yield from check(database, creates=creates)


def existing_tables(address: Address, context: TaskContext) -> list[tuple[str, str]]:
    """Return the schema, if any, and the name of each table and view in a sink's database."""
    if address.dialect == "sqlite" and not context.directories.resolve(address.options["path"]).exists():
        return []
    with closing(connect(address, context.directories, is_confined=context.is_confined)) as database:
        tables = [table.parts for table in database.tables()]
        if database.dialect == "postgres":
            return [(schema, name) for _, schema, name in tables]
        return [("", parts[-1]) for parts in tables if database.dialect == "sqlite" or parts[0] == database.name]


def _postgres_findings(database: Database, *, creates: bool) -> Iterator[Finding]:
    ((role, schema, is_read_only, may_create),) = database.execute(
        "SELECT current_user::text, current_schema()::text, current_setting('transaction_read_only')::bool, "
        "has_schema_privilege(current_schema(), 'CREATE')"
    )
    if is_read_only:
        yield Finding(problem=f"the database {database.name} is read-only for the role {role}: connect to a primary")
    elif creates and schema is not None and not may_create:
        yield Finding(
            problem=f"the role {role} may not create tables in the schema {schema} of the database {database.name}",
            sql=f"GRANT CREATE ON SCHEMA {database.quote(schema)} TO {database.quote(role)}",
        )


def _mysql_findings(database: Database, *, creates: bool) -> Iterator[Finding]:
    ((account, is_read_only),) = database.execute("SELECT current_user(), @@global.read_only")
    if is_read_only not in (0, "OFF"):
        yield Finding(problem="the server has read_only=ON: connect to a primary", severity="warning")
    if not creates or not database.name:
        return
    try:
        # The server checks the privileges of a statement when it is prepared.
        database.execute("PREPARE trial FROM 'CREATE TABLE _ottla_trial (id int)'")
    except Exception as error:
        if database.fault(error) != "table":
            raise
        user, _, host = account.rpartition("@")
        yield Finding(
            problem=f"the account may not create tables in the database {database.name}",
            sql=f"GRANT ALL ON {database.quote(database.name)}.* TO {database.quote(user)}@{database.quote(host)}",
        )
