"""Which publications a connector streams, and whether it may change them. Pure.

A connector changes only a publication that has its claim. It claims one by creating it, or by adopting an unclaimed one
in `filtered` mode. The claim also names the slot, which has no comment of its own.
"""

from collections.abc import Iterator, Mapping
from typing import Final
from zlib import crc32

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import Finding, SourceOffset
from ottla.connect.connectors.postgres.connection import identifier
from ottla.connect.connectors.postgres.replication.state import OPERATIONS, Claim, Publication
from ottla.connect.connectors.postgres.settings import DEFAULT_PUBLICATION, Options

INSERT_OPERATIONS: Final = ("insert", "truncate")
_NAME_BYTES_MAX: Final = 63


class Situation(Struct, frozen=True, kw_only=True):
    """What a connector finds when it starts."""

    connector: str
    options: Options
    stored: SourceOffset
    """Empty for a new connector."""
    version: int
    publications: Mapping[str, Publication]
    has_slot: bool
    can_create: bool
    """The role has CREATE on the database."""
    is_standby: bool

    @property
    def stored_name(self) -> str | None:
        """The publication that the connector has streamed so far. Debezium and earlier releases do not store it."""
        if not self.stored:
            return None
        name: str = self.stored.get("publication") or _clipped(self.options.publication or DEFAULT_PUBLICATION)
        return name

    def is_mine(self, publication: Publication) -> bool:
        claim = publication.claim
        if claim is None:
            return False
        has_my_name = claim.connector == self.connector
        has_my_slot = claim.slot == self.options.slot
        if publication.oid in stored_oids(self.stored):
            # The slot was changed, or the offsets were copied to a connector with another name.
            return has_my_name or has_my_slot
        # Connectors of different Connect clusters can have the same name.
        return has_my_name and has_my_slot


class Choice(Struct, frozen=True, kw_only=True):
    """The publications as the connector wants them, apart from their members."""

    main: Publication
    inserts: Publication | None = None
    """For the tables whose UPDATE and DELETE would fail in ``main``."""
    is_managed: bool = False
    """The connector keeps them in step with the captured tables."""

    @property
    def publications(self) -> list[Publication]:
        return [self.main] if self.inserts is None else [self.main, self.inserts]

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(publication.name for publication in self.publications)

    @property
    def is_adopted(self) -> bool:
        return self.main.claim is not None and self.main.claim.is_adopted


def choose(situation: Situation) -> Choice:
    options = situation.options
    mode = options.publication_mode
    name = _name(situation)
    existing = situation.publications.get(name)
    claim = Claim(connector=situation.connector, slot=options.slot)
    if existing is None:
        planned = _with_own_options(Publication(name=name, is_for_all_tables=mode == "all_tables"), situation)
        if mode in ("auto", "filtered"):
            return _own_choice(replace(planned, claim=claim), situation)
        return Choice(main=planned)
    if existing.claim is not None and situation.is_mine(existing):
        is_managed = mode not in ("disabled", "no_tables")
        if existing.claim.is_adopted:
            return Choice(main=replace(existing, claim=replace(claim, is_adopted=True)), is_managed=is_managed)
        if is_managed:
            return _own_choice(replace(_with_own_options(existing, situation), claim=claim), situation)
        return Choice(main=existing, inserts=situation.publications.get(_suffixed(name, "inserts")))
    can_alter = existing.is_owned and not existing.is_for_all_tables and not situation.is_standby
    if mode == "filtered" and existing.claim is None and can_alter:
        # A second publication would be missing from the WAL that the slot has yet to decode.
        return Choice(main=replace(existing, claim=replace(claim, is_adopted=True)), is_managed=True)
    return Choice(main=existing)


def conflicts(situation: Situation, choice: Choice) -> Iterator[Finding]:
    """Yield an error for each thing that the connector would take from another."""
    options = situation.options
    for publication in situation.publications.values():
        claim = publication.claim
        if claim and claim.slot == options.slot and not claim.is_for_inserts and not situation.is_mine(publication):
            yield Finding(
                problem=f"the slot {options.slot} belongs to the connector {claim.connector}, and each connector needs "
                "its own slot.name. If that connector has been deleted, drop what it has left",
                sql=_cleanup(situation, publication),
            )
            return
    existing = situation.publications.get(choice.main.name)
    is_shared = existing is not None and not situation.is_mine(existing)
    # Connectors that have shared a publication before go on. Only the first to claim it changes it.
    is_new = choice.main.name != situation.stored_name
    if existing and existing.claim and is_shared and is_new and options.publication_mode in ("auto", "filtered"):
        yield Finding(
            problem=f"the publication {existing.name} belongs to the connector {existing.claim.connector} with the "
            f"slot {existing.claim.slot}, which chooses its tables: remove publication.name or set another. If that "
            "connector has been deleted, drop what it has left",
            sql=_cleanup(situation, existing),
        )
    if choice.is_managed and choice.inserts is not None:
        namesake = situation.publications.get(choice.inserts.name)
        if namesake is not None and not situation.is_mine(namesake):
            yield Finding(
                problem=f"the connector needs the name {namesake.name} for its second publication, but another one "
                "has it: set another publication.name"
            )


def leftovers(situation: Situation, choice: Choice) -> Iterator[Finding]:
    """Yield a warning for each publication that the connector has created and no longer uses."""
    for publication in situation.publications.values():
        claim = publication.claim
        if claim and not claim.is_adopted and situation.is_mine(publication) and publication.name not in choice.names:
            yield Finding(
                problem=f"the connector no longer uses or maintains its publication {publication.name}",
                sql=f"DROP PUBLICATION {identifier(publication.name)}",
                severity="warning",
            )


def stored_oids(stored: SourceOffset) -> list[int]:
    """Return the OIDs of the publications that an offset was streamed from, if it has them."""
    return [int(oid) for oid in stored.get("publication_oids", "").split()]


def _name(situation: Situation) -> str:
    options = situation.options
    publications = situation.publications
    if options.publication is not None:
        return _clipped(options.publication)
    previous = publications.get(situation.stored_name or "")
    if previous is not None and not _has_changed_hands(previous, situation):
        return previous.name
    for publication in publications.values():
        if publication.claim and not publication.claim.is_for_inserts and situation.is_mine(publication):
            return publication.name
    default = publications.get(DEFAULT_PUBLICATION)
    if default is None or options.publication_mode == "disabled":
        return DEFAULT_PUBLICATION
    # An unclaimed one may be Debezium's, so it is not adopted without need. A slot that exists can only decode with it.
    would_adopt = options.publication_mode == "filtered" and situation.can_create and not situation.has_slot
    if default.claim is None and not would_adopt:
        return DEFAULT_PUBLICATION
    return _suffixed(DEFAULT_PUBLICATION, options.slot)


def _has_changed_hands(previous: Publication, situation: Situation) -> bool:
    """Return True if the connector's publication was dropped, and another connector has taken its name."""
    oids = stored_oids(situation.stored)
    is_another = bool(oids) and previous.oid not in oids
    return is_another and previous.claim is not None and not situation.is_mine(previous)


def _own_choice(main: Publication, situation: Situation) -> Choice:
    assert main.claim is not None
    name = _suffixed(main.name, "inserts")
    inserts = _with_own_options(situation.publications.get(name) or Publication(name=name), situation)
    inserts = replace(inserts, operations=INSERT_OPERATIONS, claim=replace(main.claim, is_for_inserts=True))
    return Choice(main=main, inserts=inserts, is_managed=True)


def _with_own_options(publication: Publication, situation: Situation) -> Publication:
    return replace(
        publication,
        operations=OPERATIONS,
        is_via_root=situation.options.publishes_via_root and situation.version >= 13,
        has_generated_columns=situation.version >= 18,
    )


def _cleanup(situation: Situation, publication: Publication) -> str:
    """Return the statement that ends another connector's claim."""
    if publication.claim is not None and publication.claim.is_adopted:
        return f"COMMENT ON PUBLICATION {identifier(publication.name)} IS NULL"
    names = [
        name for name in (publication.name, _suffixed(publication.name, "inserts")) if name in situation.publications
    ]
    return f"DROP PUBLICATION {', '.join(map(identifier, names))}"


def _suffixed(name: str, suffix: str) -> str:
    """Return NAME_SUFFIX. If that is too long for PostgreSQL, a checksum replaces its end."""
    whole = f"{name}_{suffix}"
    if whole == _clipped(whole):
        return whole
    checksum = f"_{crc32(whole.encode()):08x}"
    return _clipped(whole, _NAME_BYTES_MAX - len(checksum)) + checksum


def _clipped(name: str, size: int = _NAME_BYTES_MAX) -> str:
    return name.encode()[:size].decode(errors="ignore")
