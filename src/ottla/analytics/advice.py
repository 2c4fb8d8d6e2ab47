"""Messages advise the arguments of the Python API. The command, its gateway and the console show their own options."""

import re
from collections.abc import Mapping
from typing import Final

SKIPPING: Final = 'bad_records="skip" skips and counts such records, and types= can declare a type that reads them'
MORE_MEMORY: Final = "raise the argument memory_limit= of connect()"
RUN_AGAIN: Final = "read the result again, or use batches(complete=True), which finds all columns first"
FOR_TRACEBACKS: Final = (SKIPPING, MORE_MEMORY, RUN_AGAIN)
"""These are added to exceptions. The command has advice of its own for each."""

OPTIONS: Final[Mapping[str, str]] = {
    'bad_records="skip"': "--skip-bad-records",
    'format="json"': "--value-format json",
    'infer="all"': "--infer all",
    "keep_partitions=True": "--keep-partitions",
    'key_format="int32"': "--key-format int32",
    'key_format="int64"': "--key-format int64",
    "partial_history=True": "--partial-history",
    "registry=": "--registry",
    "tombstones=False": "--no-tombstones",
    "tombstones=True": "--tombstones",
    "types=": "--type",
}
# An argument is a word of its own, which the data that a message quotes rarely is.
_ARGUMENT: Final = re.compile(rf"(?<= )({'|'.join(map(re.escape, OPTIONS))})(?=[\s,.;]|$)")


def for_command_line(message: str) -> str:
    """Return a message with the options of ``ottla query``."""
    return _ARGUMENT.sub(lambda match: OPTIONS[match[1]], message)


def for_console(message: str) -> str:
    """Return a message with the console's setting, or else with the command that has the option."""
    options = {argument: f"`ottla query {option}`" for argument, option in OPTIONS.items()}
    options["registry="] = "the console's setting schema.registry.url"
    return _ARGUMENT.sub(lambda match: options[match[1]], message)
