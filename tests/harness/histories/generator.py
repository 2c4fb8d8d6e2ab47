"""Chooses the settings and the steps of a history from its seed."""

from collections.abc import Callable, Collection
from contextlib import suppress
from random import Random

from msgspec.structs import replace

from harness.histories.history import NEEDS_OWNER, History, Release, Setup, is_postgres
from harness.histories.steps import column_ddl, dml, key_ddl, operations, table_ddl
from harness.histories.steps.script import NotApplicableError, Script

KINDS: dict[str, Callable[[Script], None]] = {
    "add_column": column_ddl.add_column,
    "add_default_column": column_ddl.add_column_with_default,
    "drop_column": column_ddl.drop_column,
    "add_dropped_column": column_ddl.add_dropped_column,
    "rename_column": column_ddl.rename_column,
    "widen": column_ddl.widen,
    "widen_key": column_ddl.widen_key,
    "rewrite": column_ddl.rewrite,
    "retype": column_ddl.retype,
    "default": column_ddl.change_default,
    "not_null": column_ddl.change_nullability,
    "generated": column_ddl.add_generated_column,
    "create_table": table_ddl.create_table,
    "keyless_table": table_ddl.create_keyless_table,
    "drop_table": table_ddl.drop_table,
    "recreate_table": table_ddl.recreate_table,
    "rename_table": table_ddl.rename_table,
    "swap_tables": table_ddl.swap_tables,
    "truncate": table_ddl.truncate,
    "maintenance": table_ddl.maintain,
    "partitions": table_ddl.change_partitions,
    "foreign_key": table_ddl.add_foreign_key,
    "cascade": table_ddl.add_cascading_foreign_key,
    "change_key": key_ddl.change_key,
    "replica_identity": table_ddl.change_replica_identity,
    "publication": operations.change_publication,
    "privilege": operations.revoke_privilege,
    "row_security": operations.enable_row_security,
    "promotion": operations.promote_standby,
    "second_connector": operations.start_second_connector,
    "kill_task": operations.kill_task,
    "kill_database": operations.kill_database,
    "stop": operations.stop_connector,
    "open_transaction": operations.open_transaction,
}
"""The kinds of steps besides DML, which every history has."""
RARE = frozenset({*NEEDS_OWNER, "promotion", "cascade", "widen_key"})
"""A history has at most one of these kinds. Most of them end with a backfill, which would hide other faults."""
BACKGROUND = ("open_transaction",)
"""These matter only while other steps happen, so a history gets them in addition."""
BEFORE_THE_CONNECTOR = (
    "partitions",
    "keyless_table",
    "generated",
    "replica_identity",
    "row_security",
    "foreign_key",
    "open_transaction",
)
"""These may also happen before the connector is created."""
CAPTURED = r"t\d+|log\d+|marker"
"""The tables of an include list. It leaves out the partitions."""


def generate(release: Release, seed: int, kinds: Collection[str] | None = None) -> History:
    """Return the history of a seed. Without `kinds`, the seed also selects some kinds of steps."""
    rng = Random(f"{release} {seed}")
    chosen = _choose_kinds(rng) if kinds is None else sorted(kinds)
    variations = Random(f"{release} {seed} variations")
    if kinds is None:
        chosen += [kind for kind in BACKGROUND if variations.random() < 0.3]
    setup = _choose_setup(rng, release, chosen)
    # Without envelopes, the topic of a table without a key does not say which row has changed.
    if setup.unwraps and "keyless_table" not in chosen and variations.random() < 0.5:
        setup = replace(setup, unwraps_at_source=True)
    if setup.format == "avro":
        setup = replace(setup, settings=setup.settings | {"incompatible.schema.handling.mode": "backfill"})
    if "keyless_table" in chosen and Random(f"{release} {seed} owners").random() < 0.6:
        setup = _copying_keyless(setup)
    script = Script(rng, release, setup)
    for _ in range(2):
        table_ddl.create_table(script)
    for kind in BEFORE_THE_CONNECTOR:
        if kind in chosen and script.chance(0.6):
            _add(script, kind)
    script.kind = "setup"
    script.act("start the connector")
    attention = rng.choice([0.15, 0.5, 0.9])
    _let_connector_run(script, 0.9)
    for _ in range(rng.randint(8, 16)):
        if chosen and script.chance(0.6):
            _add(script, rng.choice(chosen))
        else:
            script.kind = "dml"
            dml.write(script)
        _let_connector_run(script, attention)
        _repair(script, 0.3)
    _repair(script, 0.8)
    return History(release=release, seed=seed, setup=script.setup, steps=tuple(script.steps))


def _choose_kinds(rng: Random) -> list[str]:
    """Return a few kinds, so that each occurs several times and next to the others. Most histories are ordinary."""
    kinds = rng.sample([kind for kind in KINDS if kind not in RARE and kind not in BACKGROUND], rng.randint(3, 8))
    if rng.random() < 0.35:
        kinds.append(rng.choice([kind for kind in KINDS if kind in RARE]))
    return kinds


def _choose_setup(rng: Random, release: Release, kinds: Collection[str]) -> Setup:
    settings = {}
    if rng.random() < 0.5:
        settings["incremental.snapshot.chunk.size"] = str(rng.randint(2, 5))
        settings["snapshot.fetch.size"] = str(rng.randint(2, 5))
        settings["max.batch.size"] = str(rng.randint(2, 8))
    if rng.random() < 0.3:
        settings["table.include.list"] = rf"\w+\.({CAPTURED})"
    if "promotion" in kinds and release == "postgresql-18":
        settings["slot.failover"] = "true"
    if any(kind in RARE for kind in kinds) and rng.random() < 0.4:
        settings["snapshot.mode"] = "when_needed"
    roles = ["owner", "reader"] if is_postgres(release) else ["reader"]
    if "privilege" not in kinds and "row_security" not in kinds:
        roles += ["superuser", "superuser"]
    role = rng.choice(roles)
    if is_postgres(release) and role != "reader":
        if rng.random() < 0.3:
            settings["publication.autocreate.mode"] = "filtered"
        if rng.random() < 0.3:
            settings["publish.via.partition.root"] = "true"
    return Setup(
        role=role,
        settings=settings,
        format=rng.choice(["json", "json", "avro"]),
        unwraps=rng.random() < 0.4,
        partitions=rng.randint(1, 4),
    )


def _copying_keyless(setup: Setup) -> Setup:
    """Add the settings with which `ottla connect copy` follows tables without a key."""
    settings = setup.settings | {"keyless.table.handling.mode": "copy", "snapshot.mode": "when_needed"}
    return replace(setup, settings=settings, unwraps=False, partitions=1)


def _add(script: Script, kind: str) -> None:
    script.kind = kind
    with suppress(NotApplicableError):
        KINDS[kind](script)


def _let_connector_run(script: Script, probability: float) -> None:
    """Let the connector work a little, or catch up. Otherwise it falls behind."""
    if not script.chance(probability):
        return
    script.kind = "progress"
    if script.chance(0.4):
        script.act("let seconds pass", script.pick([2, 15, 61]))
    if script.chance(0.5):
        script.act("catch up")
    else:
        script.act("poll", script.rng.randint(1, 4))


def _repair(script: Script, probability: float) -> None:
    for fault in list(script.repairs):
        if script.chance(probability):
            script.repairs.remove(fault)
            script.kind, repair = fault
            repair()
