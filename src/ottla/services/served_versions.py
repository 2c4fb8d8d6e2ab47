"""The versions that the services report where a client takes them for those of the original.

Clients choose features by such a version: kcctl needs Kafka Connect 3.7 for all its commands, and ksqlDB's CLI and
`ksql-migrations` refuse a server before 6.0. They read the first two numbers, so Ottla's own version is a suffix.
"""

from typing import Final

from ottla import __version__

APACHE_KAFKA: Final = "4.4.0"
CONFLUENT_PLATFORM: Final = "8.0.0"
"""Schema Registry and ksqlDB have its version numbers."""
DEBEZIUM: Final = "3.7.1.Final"


def served_version(original: str) -> str:
    """Return the version of the API that is served, followed by Ottla's: `4.4.0-ottla-0.5.0`."""
    return f"{original}-ottla-{__version__}"
