"""The application's writes. Each function returns statements and updates the model."""

from harness.histories.steps.schema import CODES, PARTITION_COUNT, Key, Table, ids_of
from harness.histories.steps.script import Script

WIDE_IDS = (5_000_000_000, 5_000_000_001)


def write(script: Script) -> None:
    """Add one statement, or a transaction of several."""
    if script.chance(0.5):
        script.sql(*change(script, script.pick(script.tables)))
        return
    statements = []
    for _ in range(script.rng.randint(2, 5)):
        statements += change(script, script.pick(script.tables))
    if script.chance(0.2):
        statements += ["SAVEPOINT undone", f"UPDATE {script.table().name} SET n = -1", "ROLLBACK TO SAVEPOINT undone"]
    script.sql("BEGIN", *statements, "COMMIT")


def change(script: Script, table: Table) -> list[str]:
    if len(table.keys) < 2:
        return insert(script, table)
    return script.pick([insert, insert, _update, _update, _count, _count, _move, _delete])(script, table)


def insert(script: Script, table: Table, *, into: str | None = None, partition: int | None = None) -> list[str]:
    """Insert some rows. `into` is a table with the same columns that is going to be a partition of `table`."""
    free = _free_keys(script, table, partition)
    keys = script.rng.sample(free, min(len(free), script.rng.randint(1, 5)))
    if not keys:
        return []
    names = [*table.key_columns, "n", *(column.name for column in table.columns)]
    if table.reference is not None:
        names.append(table.reference.column)
    rows = []
    for key in keys:
        values = [*key, str(script.rng.randrange(100)), *map(script.value, table.columns)]
        if table.reference is not None:
            values.append(_some_parent(script, table.reference.parent))
        rows.append(f"({', '.join(values)})")
    table.keys += keys
    return [f"INSERT INTO {into or table.name} ({', '.join(names)}) VALUES {', '.join(rows)}"]


def _update(script: Script, table: Table) -> list[str]:
    columns = script.rng.sample(table.columns, min(2, len(table.columns)))
    assignments = ["n = n + 1", *(f"{column.name} = {script.value(column)}" for column in columns)]
    if table.reference is not None:
        assignments.append(f"{table.reference.column} = {_some_parent(script, table.reference.parent)}")
    return [f"UPDATE {table.name} SET {', '.join(assignments)} WHERE {table.where(script.pick(table.keys))}"]


def _count(script: Script, table: Table) -> list[str]:
    """Update several rows, and leave their large values unchanged."""
    return [f"UPDATE {table.name} SET n = n + 1 WHERE n % 2 = {script.rng.randrange(2)}"]


def _move(script: Script, table: Table) -> list[str]:
    """Change the key of a row, which may move it to another partition."""
    free = _free_keys(script, table)
    if not free:
        return _delete(script, table)
    old = script.pick(table.keys)
    new = script.pick(free)
    table.keys.remove(old)
    table.keys.append(new)
    assignments = ", ".join(f"{name} = {literal}" for name, literal in zip(table.key_columns, new, strict=True))
    return [*_release(script, table, old), f"UPDATE {table.name} SET {assignments} WHERE {table.where(old)}"]


def _delete(script: Script, table: Table) -> list[str]:
    key = script.pick(table.keys)
    table.keys.remove(key)
    return [*_release(script, table, key), f"DELETE FROM {table.name} WHERE {table.where(key)}"]


def _release(script: Script, parent: Table, key: Key) -> list[str]:
    """Remove the references to a row that would forbid deleting it."""
    return [
        f"UPDATE {child.name} SET {reference.column} = NULL WHERE {reference.column} = {key[0]}"
        for child in script.tables
        if (reference := child.reference) is not None and reference.parent is parent and not reference.cascades
    ]


def _some_parent(script: Script, parent: Table) -> str:
    if not parent.keys:
        return "NULL"
    # MySQL lets a statement read the table that it changes only through a derived table that it cannot merge.
    return f"(SELECT id FROM (SELECT id FROM {parent.name} WHERE {parent.where(script.pick(parent.keys))} LIMIT 1) p)"


def _free_keys(script: Script, table: Table, partition: int | None = None) -> list[Key]:
    partitions = list(table.partitions or range(PARTITION_COUNT)) if partition is None else [partition]
    ids = [number for partition in partitions for number in ids_of(partition)]
    if table.has_wide_key:
        ids += WIDE_IDS * 5
    codes = [f"'{code}'" for code in CODES]
    if script.is_postgres:
        codes.append("'a '")  # MySQL's usual collations ignore trailing spaces.
    keys: list[Key]
    if table.shape == "text":
        keys = [(code,) for code in codes]
    elif table.shape == "pair":
        keys = [(str(number), code) for number in (1, 2, *ids[-1:]) for code in codes]
    else:
        keys = [(str(number),) for number in ids]
    return [key for key in dict.fromkeys(keys) if key not in table.keys]
