"""The server of ``ottla query --serve``: topics as tables for PostgreSQL's clients, read-only.

``gateway`` accepts connections, ``login`` authenticates them, and ``session`` answers their messages. ``executor`` runs
each statement: a command of the session itself, a query of the ``catalog``, or a query of ``topics``.
See docs/design/sql.md#the-postgresql-gateway.
"""

from ottla.analytics.postgres.gateway import Gateway
from ottla.analytics.postgres.settings import GatewaySettings

__all__ = ["Gateway", "GatewaySettings"]
