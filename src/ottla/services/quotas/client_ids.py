"""The client ids of a service. A quota for a client id is shared by all clients with that id, so a service keeps its
own traffic apart from its work for users.
"""

from collections.abc import Mapping
from typing import Any


def own_clients(clients: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of the clients for the service's own topics."""
    return {**clients, "client.id": f"{clients.get('client.id', 'ottla')}-services"}
