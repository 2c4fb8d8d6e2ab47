"""The tables that a connector's publications stream."""

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.postgres.connection import literal, row_of
from ottla.connect.connectors.postgres.database import Database


class Publication:
    def __init__(self, database: Database) -> None:
        self._database = database
        self._connection = database.connection

    @property
    def _names(self) -> str:
        return row_of(map(literal, self._database.publication_names))

    def is_for_all_tables(self) -> bool | None:
        """Return None if the publication does not exist."""
        found: bool | None = self._connection.value(
            f"SELECT puballtables FROM pg_publication WHERE pubname IN {self._names}"
        )
        return found

    def tables(self) -> set[TableId]:
        """Return the tables under whose names changes are streamed."""
        sql = f"SELECT schemaname::text, tablename::text FROM pg_publication_tables WHERE pubname IN {self._names}"
        return {TableId(*row) for row in self._connection.query(sql)}

    def members(self) -> set[int]:
        """Return the OIDs of the tables that the publication names."""
        sql = "SELECT prrelid::bigint FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid"
        return {oid for (oid,) in self._connection.query(f"{sql} WHERE pubname IN {self._names}")}
