"""The names of the topics in which services keep their state. To a broker they are ordinary topics."""

import re
from typing import Final

_STATE_TOPIC: Final = re.compile(
    r"""
      _schemas([-_.].*)?                                                       # the schema registry
    | (.*[-_.])?connect([-_.]cluster)?[-_.](configs?|offsets?|status(es)?)     # Connect, also docker-connect-configs
    | _confluent-ksql-.*                                                       # SQL: commands, and state of queries
    """,
    re.VERBOSE,
)


def is_state_topic(name: str) -> bool:
    """Return True for the default name of a service's state topic, and for the usual variations of it."""
    return _STATE_TOPIC.fullmatch(name) is not None
