"""The names that DebeziumTransform writes and the sink reads."""

from typing import Final

CDC_STRUCT: Final = "_cdc"
TRUNCATE: Final = "T"
"""The operation of a truncate event, whose value has only `_cdc`. Java fails on such an event, or drops it."""
