"""What a connector will do to the server when it starts, and why it would refuse. Nothing here changes the server."""

from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import Finding, SourceContext, SourcePartition, Values
from ottla.connect.connectors.debezium.filters import TableFilter, TableId
from ottla.connect.connectors.debezium.settings import SIGNAL_DATA_COLLECTION, SKIPPED_OPERATIONS, TOPIC_PREFIX
from ottla.connect.connectors.postgres.connection import Connection, identifier, literal
from ottla.connect.connectors.postgres.replication import findings, members
from ottla.connect.connectors.postgres.replication.choice import Choice, Situation, choose, conflicts, leftovers
from ottla.connect.connectors.postgres.replication.members import Change
from ottla.connect.connectors.postgres.replication.state import (
    Publication,
    Table,
    Tables,
    read_publications,
    read_tables,
)
from ottla.connect.connectors.postgres.settings import SCHEMA_LISTS, SLOT_NAME, Options, SetupError

_OPERATIONS: Final = {"c": "insert", "u": "update", "d": "delete"}
_CACHED_NAMES: Final = 1 << 16


class Needs:
    """What a configuration asks of its publications."""

    def __init__(self, config: Values) -> None:
        self.options = Options.parse(config)
        self.is_captured = lru_cache(_CACHED_NAMES)(TableFilter.parse(config, SCHEMA_LISTS).__contains__)
        self._signal_tables = {name.replace('"', "") for name in config[SIGNAL_DATA_COLLECTION]}
        self._skipped = {_OPERATIONS[code] for code in config[SKIPPED_OPERATIONS] if code in _OPERATIONS}

    def is_needed(self, table: TableId) -> bool:
        return self.is_captured(table) or str(table) in self._signal_tables

    def changes(self, choice: Choice, tables: Tables, version: int) -> tuple[list[list[Change]], dict[int, Finding]]:
        """Return the changes of members that the role can make, and by OID why it cannot add the other tables."""
        if not choice.is_managed:
            return [], {}
        wanted = members.wanted_members(choice, tables, self.is_needed, version)
        causes = {}
        for publication in choice.publications:
            for oid in wanted[publication.name] - publication.members:
                if cause := findings.missing_right(tables.by_oid[oid], self.options.user, publication.name):
                    causes[oid] = cause
                    wanted[publication.name].remove(oid)
        return members.member_changes(choice, wanted, tables), causes

    def warnings(
        self, publications: Sequence[Publication], tables: Tables, causes: Mapping[int, Finding]
    ) -> list[Finding]:
        """Return what is wrong with publications, the main one first. Harm to the application comes first."""
        main = publications[0]
        # Signals are inserts, so a signal table needs no more than the second publication.
        inserted = {oid for publication in publications[1:] for oid in publication.members}
        served = {table.id for table in tables if table.oid in inserted and not self.is_captured(table.id)}
        missing = findings.missing_changes(
            publications, tables, lambda table: self.is_needed(table) and table not in served, causes
        )
        found = [*findings.harm(main, tables), *findings.missing_operations(main, self._skipped), *missing]
        if not any(self.is_captured(table.id) for table in tables):
            problem = "no table matches the include and exclude lists, which name a table as SCHEMA.TABLE"
            found.append(Finding(problem=problem, severity="warning"))
        # The partitions of a table often have the same problem.
        return list(dict.fromkeys(found))


class Setup(Struct, frozen=True, kw_only=True):
    situation: Situation
    choice: Choice
    statements: list[str]
    """What the connector will run."""
    findings: list[Finding]
    """With an error among them, it runs nothing."""

    @property
    def publication_names(self) -> tuple[str, ...]:
        return self.choice.names

    @property
    def creates_publication(self) -> bool:
        return any(name not in self.situation.publications for name in self.choice.names)

    @property
    def is_slot_identifiable(self) -> bool:
        """Whether the next start would take the slot for its own, even if this one commits no position."""
        return self.situation.options.is_slot_named or bool(self.situation.stored) or self.choice.is_managed

    def raise_errors(self) -> None:
        """Raise ``SetupError`` if the connector cannot start."""
        if errors := [findings.describe(finding) for finding in self.findings if finding.severity == "error"]:
            raise SetupError("; ".join(errors))


def plan_setup(config: Values, context: SourceContext, connection: Connection) -> Setup:
    """Return what a connector with the offsets of ``context`` would do now."""
    needs = Needs(config)
    options = needs.options
    version = connection.version
    has_slot, can_create, is_standby = connection.query(
        f"SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {literal(options.slot)}), "
        "has_database_privilege(current_database(), 'CREATE'), pg_is_in_recovery()"
    )[0]
    situation = Situation(
        connector=context.name,
        options=options,
        stored=context.offset({"server": config[TOPIC_PREFIX]}) or {},
        version=version,
        publications=read_publications(connection),
        has_slot=has_slot,
        can_create=can_create,
        is_standby=is_standby,
    )
    choice = choose(situation)
    current = Tables(read_tables(connection))
    identities = dict(members.identity_changes(options, current, needs.is_needed))
    tables = Tables(list((current.by_oid | {table.oid: table for table in identities}).values()))
    trees, causes = needs.changes(choice, tables, version)
    changes = [change for tree in trees for change in tree]

    statements = list(identities.values())
    for publication in choice.publications:
        statements += members.definition_statements(publication, situation.publications.get(publication.name), version)
    statements += members.member_statements(changes)

    errors = list(conflicts(situation, choice))
    if not errors and _is_slot_unaccounted_for(situation) and not context.offset(slot_partition(config)):
        errors.append(_unknown_slot(options.slot))
    if choice.main.name not in situation.publications:
        errors += _creation_errors(situation, choice, tables, needs, causes)
    planned = [members.changed(publication, changes) for publication in choice.publications]
    found = errors or [*needs.warnings(planned, tables, causes), *leftovers(situation, choice)]
    return Setup(situation=situation, choice=choice, statements=statements, findings=found)


def slot_partition(config: Values) -> SourcePartition:
    """Return the source partition that marks a slot as the connector's until the first position is committed."""
    return {"server": config[TOPIC_PREFIX], "slot": config[SLOT_NAME]}


def _is_slot_unaccounted_for(situation: Situation) -> bool:
    """Return True if the default slot exists, and neither an offset nor a claim says that it is this connector's."""
    if not situation.has_slot or situation.options.is_slot_named or situation.stored:
        return False
    return not any(map(situation.is_mine, situation.publications.values()))


def _unknown_slot(slot: str) -> Finding:
    return Finding(
        problem=f"the slot {slot} exists, but this connector has no offset for it, so it may be another connector's: "
        f"set another slot.name, or slot.name={slot} to take it over"
    )


def _creation_errors(
    situation: Situation, choice: Choice, tables: Tables, needs: Needs, causes: Mapping[int, Finding]
) -> Iterator[Finding]:
    options = situation.options
    main = choice.main
    by_hand = _manual_creation(main, tables, needs, situation.version)
    if options.publication_mode == "disabled":
        problem = f"the publication {main.name} does not exist, and publication.autocreate.mode is disabled"
        yield Finding(problem=problem, sql=by_hand)
        return
    if situation.is_standby:
        yield Finding(problem=f"a standby cannot create the publication {main.name}; run on the primary", sql=by_hand)
        return
    if main.is_for_all_tables and (harmed := findings.harmed_tables(main, tables)):
        yield Finding(
            problem=f"publishing {findings.listed(harmed)} would make the application's UPDATE and DELETE fail, "
            f"because {harmed[0].id} {harmed[0].obstacle(main)}. "
            "Remove publication.autocreate.mode=all_tables, or run",
            sql="; ".join(findings.identity_fix(table, main) for table in harmed[: findings.SHOWN_MAX]),
        )
    blocked = [table for table in tables if table.oid in causes]
    if any(table.is_owner_superuser and not table.is_owned for table in blocked):
        yield Finding(
            problem=f"the role {options.user} cannot publish {findings.listed(blocked)}, because only a table's owner "
            "can. Give the tables to a role that it is a member of, or create the publication as a superuser",
            sql=by_hand,
        )
        return
    if not situation.can_create:
        yield Finding(
            problem=f"the role {options.user} needs CREATE on the database in order to create the publication "
            f"{main.name}",
            sql=f"GRANT CREATE ON DATABASE {identifier(options.database)} TO {identifier(options.user)}",
        )
    for cause in dict.fromkeys(causes[table.oid] for table in blocked):
        affected = [table for table in blocked if causes[table.oid] == cause]
        yield replace(cause, problem=f"{findings.listed(affected)} cannot be published: {cause.problem}")


def _manual_creation(main: Publication, tables: Tables, needs: Needs, version: int) -> str:
    """Return the statement for a publication of the needed tables that harms none of them."""
    wanted = members.wanted_members(Choice(main=main), tables, needs.is_needed, version)[main.name]
    chosen: list[Table] = [table for table in tables if table.oid in wanted]
    names = ", ".join(f"ONLY {identifier(*table.id)}" for table in chosen)
    scope = f" FOR TABLE {names}" if chosen else ""
    return f"CREATE PUBLICATION {identifier(main.name)}{scope} WITH ({members.options_clause(main, version)})"
