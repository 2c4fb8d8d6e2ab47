"""What publications do to the application's tables and fail to do for the captured ones, with the SQL for it. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from ottla.connect.api import Finding
from ottla.connect.connectors.postgres.connection import identifier
from ottla.connect.connectors.postgres.replication.members import IsNeeded
from ottla.connect.connectors.postgres.replication.state import OPERATIONS, Publication, Table, Tables

SHOWN_MAX: Final = 10


def describe(finding: Finding) -> str:
    """Return a finding as one line, for a status or an error."""
    return f"{finding.problem}: {finding.sql}" if finding.sql else finding.problem


def listed(tables: Sequence[Table]) -> str:
    names = ", ".join(str(table.id) for table in tables[:SHOWN_MAX])
    return names if len(tables) <= SHOWN_MAX else f"{names} and {len(tables) - SHOWN_MAX} more"


def harmed_tables(publication: Publication, tables: Tables) -> list[Table]:
    """Return the tables on which UPDATE or DELETE fails because of a publication."""
    return [
        table
        for table in tables
        if not table.is_partitioned and table.obstacle(publication) and _covered(publication, tables.lineage(table))
    ]


def harm(publication: Publication, tables: Tables) -> Iterator[Finding]:
    for table in harmed_tables(publication, tables):
        yield _warning(
            f"the publication {publication.name} makes the application's UPDATE and DELETE on {table.id} fail, because "
            f"that table {table.obstacle(publication)}",
            identity_fix(table, publication),
        )


def missing_operations(publication: Publication, skipped: Collection[str]) -> Iterator[Finding]:
    """``skipped`` are the operations that the connector has been told to leave out."""
    missing = [name for name in OPERATIONS if name not in publication.operations and name not in skipped]
    if missing:
        yield _warning(
            f"the publication {publication.name} does not publish {' or '.join(missing)}, so the topics may differ "
            "from the tables",
            f"ALTER PUBLICATION {identifier(publication.name)} SET (publish = '{', '.join(OPERATIONS)}')",
        )


def missing_changes(
    publications: Sequence[Publication], tables: Tables, is_needed: IsNeeded, causes: Mapping[int, Finding]
) -> Iterator[Finding]:
    """Yield a warning for each needed table whose changes do not all arrive.

    ``causes`` says, by OID, why the connector could not add a table to a publication.
    """
    main = publications[0]
    for leaf in tables:
        if leaf.is_partitioned:
            continue
        lineage = tables.lineage(leaf)
        needed = [table for table in lineage if is_needed(table.id)]
        if not needed:
            continue
        streamed_as = _streamed_as(publications, lineage)
        if not leaf.is_logged:
            problem = f"{leaf.id} is unlogged, so its changes are not captured"
            yield _warning(problem, f"ALTER TABLE {identifier(*leaf.id)} SET LOGGED")
        elif streamed_as is not None and streamed_as not in needed:
            is_via_root = "true" if streamed_as is leaf else "false"
            yield _warning(
                f"the changes of {needed[0].id} are published as those of {streamed_as.id}, which is not captured",
                f"ALTER PUBLICATION {identifier(main.name)} SET (publish_via_partition_root = {is_via_root})",
            )
        elif not _covered(main, lineage):
            cause = next((causes[table.oid] for table in lineage if table.oid in causes), None)
            yield _not_published(main, leaf, needed[0], cause, has_inserts=streamed_as is not None)


def identity_fix(table: Table, publication: Publication) -> str:
    """Return the statement that removes a table's ``obstacle``."""
    name = identifier(*table.id)
    if not table.has_identity:
        return f"ALTER TABLE {name} REPLICA IDENTITY FULL"
    if "v" in table.generated_in_identity:
        return f"ALTER TABLE {name} REPLICA IDENTITY DEFAULT"
    return f"ALTER PUBLICATION {identifier(publication.name)} SET (publish_generated_columns = stored)"


def missing_right(table: Table, role: str, publication: str) -> Finding | None:
    """Return why a role cannot add a table to a publication, if it cannot."""
    if table.is_owned and not table.is_schema_usable:
        return Finding(
            problem=f"the role {role} lacks USAGE on the schema {table.id.namespace}",
            sql=f"GRANT USAGE ON SCHEMA {identifier(table.id.namespace)} TO {identifier(role)}",
        )
    if table.is_owned:
        return None
    problem = f"only its owner {table.owner} can publish it, and the role {role} is not a member of that role"
    if table.is_owner_superuser:  # A member could become that superuser.
        return Finding(problem=problem, sql=_addition(publication, table))
    return Finding(problem=problem, sql=f"GRANT {identifier(table.owner)} TO {identifier(role)}")


def _not_published(
    main: Publication, leaf: Table, captured: Table, cause: Finding | None, *, has_inserts: bool
) -> Finding:
    obstacle = leaf.obstacle(main)
    effect = "only its inserts are captured" if has_inserts else "its changes are not captured"
    if obstacle is not None and has_inserts:
        return _warning(f"{leaf.id} {obstacle}, so {effect}", identity_fix(leaf, main))
    problem = f"{(leaf if has_inserts else captured).id} is not in the publication {main.name}, so {effect}"
    if cause is not None:
        return _warning(f"{problem}; {cause.problem}", cause.sql)
    if obstacle is not None:
        return _warning(f"{problem}; {leaf.id} {obstacle}", identity_fix(leaf, main))
    return _warning(problem, _addition(main.name, captured))


def _addition(publication: str, table: Table) -> str:
    return f"ALTER PUBLICATION {identifier(publication)} ADD TABLE ONLY {identifier(*table.id)}"


def _covered(publication: Publication, lineage: Sequence[Table]) -> list[Table]:
    """Return the tables of a lineage that a publication has."""
    if publication.is_for_all_tables:
        return list(lineage)
    return [table for table in lineage if table.oid in publication.members or table.schema_oid in publication.schemas]


def _streamed_as(publications: Sequence[Publication], lineage: Sequence[Table]) -> Table | None:
    """Return the table under whose name the changes of a leaf are streamed, if any are."""
    candidates = []
    for publication in publications:
        covered = _covered(publication, lineage)
        if covered:
            candidates.append(covered[0] if publication.is_via_root else lineage[-1])
    return min(candidates, key=lineage.index, default=None)


def _warning(problem: str, sql: str) -> Finding:
    return Finding(problem=problem, sql=sql, severity="warning")
