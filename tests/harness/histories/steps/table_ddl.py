"""The steps that create, replace and remove tables, partitions and keys."""

from dataclasses import replace

from harness.histories.steps import dml
from harness.histories.steps.schema import PARTITION_COUNT, ForeignKey, KeyShape, Table, ids_of
from harness.histories.steps.script import NotApplicableError, Script

KEYLESS_PREFIX = "log"


def create_table(script: Script) -> None:
    _create(script, script.name("t"), script.pick(["integer", "integer", "text", "pair"]))


def create_keyless_table(script: Script) -> None:
    table = _create(script, script.name(KEYLESS_PREFIX), "none")
    script.sql(*dml.change(script, table))


def create_partitioned_table(script: Script) -> None:
    _create(script, script.name("t"), "integer", partitions={0: script.name("part"), 1: script.name("part")})


def drop_table(script: Script) -> None:
    if sum(table.shape != "none" for table in script.tables) < 2:
        raise NotApplicableError
    _drop(script, script.table())


def recreate_table(script: Script) -> None:
    table = script.table(lambda table: not table.has_changed_key and not table.partitions)
    _drop(script, table)
    _create(script, table.name, table.shape, like=table)


def rename_table(script: Script) -> None:
    table = script.table()
    old = table.name
    table.name = script.name("t")
    script.sql(f"ALTER TABLE {old} RENAME TO {table.name}")


def swap_tables(script: Script) -> None:
    """Exchange the names of a table and a new version of it, as tools for online schema changes do."""
    first = script.table(lambda table: not table.has_changed_key and not table.partitions)
    second = _create(script, script.name("t"), first.shape, like=first)
    renames = [(first.name, "swapped"), (second.name, first.name), ("swapped", second.name)]
    first.name, second.name = second.name, first.name
    if script.is_postgres:
        script.sql("BEGIN", *(f"ALTER TABLE {old} RENAME TO {new}" for old, new in renames), "COMMIT")
    else:
        script.sql(f"RENAME TABLE {', '.join(f'{old} TO {new}' for old, new in renames)}")


def truncate(script: Script) -> None:
    table = script.table()
    drop_foreign_keys_to(script, table)
    table.keys.clear()
    script.sql(f"TRUNCATE TABLE {table.name}")
    if script.chance(0.7):
        script.sql(*dml.insert(script, table))


def maintain(script: Script) -> None:
    """Run DDL that changes no value, although some of it rewrites the table."""
    name = script.table().name
    statements = [f"CREATE INDEX {script.name('index')} ON {name} (n)"]
    if script.is_postgres:
        statements += [f"VACUUM FULL {name}", f"ANALYZE {name}", f"COMMENT ON TABLE {name} IS 'é'"]
    else:
        statements += [f"OPTIMIZE TABLE {name}", f"ALTER TABLE {name} FORCE", f"ALTER TABLE {name} COMMENT 'é'"]
    script.sql(script.pick(statements))


def change_partitions(script: Script) -> None:
    if not any(table.partitions for table in script.tables):
        create_partitioned_table(script)
        return
    table = script.table(lambda table: table.partitions)
    number = script.rng.randrange(PARTITION_COUNT)
    if number not in table.partitions:
        _add_partition(script, table, number)
        return
    table.keys = [key for key in table.keys if int(key[0]) not in ids_of(number)]
    choices = [_truncate_partition, _exchange_partition]
    if len(table.partitions) > 1:
        choices += [_remove_partition, _remove_partition]
    script.pick(choices)(script, table, number)


def add_foreign_key(script: Script, *, cascades: bool = False) -> None:
    if script.is_postgres and script.setup.role == "owner" and script.is_in_effect("privilege"):
        raise NotApplicableError  # PostgreSQL checks a foreign key with the privileges of the tables' owner.
    parent = script.table(lambda table: table.shape == "integer" and not (table.partitions or table.has_changed_key))
    # Cascading references only point to older tables. Others may form a cycle, or point to their own table.
    children = script.tables[script.tables.index(parent) + 1 :] if cascades else script.tables
    child = script.table(lambda table: table in children and table.reference is None and not table.partitions)
    reference = ForeignKey(script.name("fk"), script.name("parent_"), parent, cascades)
    child.reference = reference
    actions = f" ON UPDATE CASCADE ON DELETE {script.pick(['CASCADE', 'SET NULL'])}" if cascades else ""
    script.sql(
        f"ALTER TABLE {child.name} ADD COLUMN {reference.column} {'bigint' if parent.has_wide_key else 'int'}",
        f"ALTER TABLE {child.name} ADD CONSTRAINT {reference.name} "
        f"FOREIGN KEY ({reference.column}) REFERENCES {parent.name} (id){actions}",
    )
    script.sql(*dml.insert(script, child))
    script.sql(*dml.change(script, parent), *dml.change(script, parent))


def add_cascading_foreign_key(script: Script) -> None:
    add_foreign_key(script, cascades=True)


def change_replica_identity(script: Script) -> None:
    table = script.table(lambda table: script.is_postgres and "VIRTUAL" not in table.generated.values())
    table.has_full_identity = not table.has_full_identity
    identity = "FULL" if table.has_full_identity else "DEFAULT"
    names = [table.name, *table.partitions.values()]
    script.sql(*(f"ALTER TABLE {name} REPLICA IDENTITY {identity}" for name in names))


def _create(
    script: Script, name: str, shape: KeyShape, *, like: Table | None = None, partitions: dict[int, str] | None = None
) -> Table:
    table = Table(name, shape, [], partitions=partitions or {})
    for _ in range(script.rng.randint(2, 4) if like is None else 1):
        column = script.new_column("large" if not table.columns and script.chance(0.5) else None)
        column.is_required = script.chance(0.3)
        column.default = script.default_for(column) if script.chance(0.5) else None
        table.columns.append(column)
    if like is not None:
        table.columns += [replace(column) for column in like.columns if script.chance(0.8)]
        table.has_wide_key = like.has_wide_key
    script.tables.append(table)
    script.sql(*_definition(script, table))
    script.sql(*dml.insert(script, table), *dml.insert(script, table))
    return table


def _definition(script: Script, table: Table) -> list[str]:
    key_types = {
        "id": "bigint" if table.has_wide_key else "int",
        "code": "varchar(20)" if script.is_postgres else "varchar(20) COLLATE utf8mb4_bin",
    }
    parts = [f"{name} {key_types[name]} NOT NULL" for name in table.key_columns]
    parts += ["n int NOT NULL", *map(script.definition, table.columns)]
    if table.shape != "none":
        parts.append(f"PRIMARY KEY ({', '.join(table.key_columns)})")
    create = f"CREATE TABLE {table.name} ({', '.join(parts)})"
    if not script.is_postgres:
        lists = [f"PARTITION {name} VALUES IN {_ids(number)}" for number, name in table.partitions.items()]
        return [f"{create} PARTITION BY LIST (id) ({', '.join(lists)})" if lists else create]
    statements = [f"{create} PARTITION BY LIST (id)" if table.partitions else create]
    for number, name in table.partitions.items():
        statements.append(f"CREATE TABLE {name} PARTITION OF {table.name} FOR VALUES IN {_ids(number)}")
    # A reader's publication is the administrator's, for all tables, so the identity is the administrator's duty too.
    if table.shape == "none" and (script.setup.role == "reader" or script.chance(0.5)):
        statements.append(f"ALTER TABLE {table.name} REPLICA IDENTITY FULL")
    return ["BEGIN", *statements, *_ownership(script, table.name, *table.partitions.values()), "COMMIT"]


def _ownership(script: Script, *names: str) -> list[str]:
    return [f"ALTER TABLE {name} OWNER TO cdc" for name in names if script.setup.role == "owner"]


def _drop(script: Script, table: Table) -> None:
    drop_foreign_keys_to(script, table)
    script.tables.remove(table)
    script.sql(f"DROP TABLE {table.name}")


def drop_foreign_keys_to(script: Script, parent: Table) -> None:
    for child in script.tables:
        if child.reference is not None and child.reference.parent is parent:
            keyword = "CONSTRAINT" if script.is_postgres else "FOREIGN KEY"
            script.sql(f"ALTER TABLE {child.name} DROP {keyword} {child.reference.name}")
            child.reference = None


def _add_partition(script: Script, table: Table, number: int) -> None:
    name = script.name("part")
    table.partitions[number] = name
    if not script.is_postgres:
        script.sql(f"ALTER TABLE {table.name} ADD PARTITION (PARTITION {name} VALUES IN {_ids(number)})")
        script.sql(*dml.insert(script, table, partition=number))
        return
    script.sql("BEGIN", f"CREATE TABLE {name} (LIKE {table.name} INCLUDING ALL)", *_ownership(script, name), "COMMIT")
    script.sql(*dml.insert(script, table, into=name, partition=number))
    script.sql(f"ALTER TABLE {table.name} ATTACH PARTITION {name} FOR VALUES IN {_ids(number)}")


def _remove_partition(script: Script, table: Table, number: int) -> None:
    name = table.partitions.pop(number)
    if script.is_postgres:
        script.sql(script.pick([f"DROP TABLE {name}", f"ALTER TABLE {table.name} DETACH PARTITION {name}"]))
    else:
        script.sql(f"ALTER TABLE {table.name} DROP PARTITION {name}")


def _truncate_partition(script: Script, table: Table, number: int) -> None:
    name = table.partitions[number]
    script.sql(
        f"TRUNCATE TABLE {name}" if script.is_postgres else f"ALTER TABLE {table.name} TRUNCATE PARTITION {name}"
    )


def _exchange_partition(script: Script, table: Table, number: int) -> None:
    name = table.partitions[number]
    if script.is_postgres:
        script.sql(f"ALTER TABLE {table.name} DETACH PARTITION {name}")
        script.sql(f"DELETE FROM {name}", *dml.insert(script, table, into=name, partition=number))
        script.sql(f"ALTER TABLE {table.name} ATTACH PARTITION {name} FOR VALUES IN {_ids(number)}")
        return
    staging = script.name("t")
    script.sql(f"CREATE TABLE {staging} LIKE {table.name}", f"ALTER TABLE {staging} REMOVE PARTITIONING")
    script.sql(*dml.insert(script, table, into=staging, partition=number))
    # MySQL exchanges no partition of a table to which columns were added instantly.
    script.sql(
        f"ALTER TABLE {table.name} FORCE", f"ALTER TABLE {table.name} EXCHANGE PARTITION {name} WITH TABLE {staging}"
    )


def _ids(partition: int) -> str:
    return f"({','.join(map(str, ids_of(partition)))})"
