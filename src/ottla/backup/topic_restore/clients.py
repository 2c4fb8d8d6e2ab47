"""The clients of the cluster into which topics are restored."""

from collections.abc import Mapping
from typing import NamedTuple

from ottla.client import Admin, Consumer
from ottla.client._internal import Cluster, applicable


class Clients(NamedTuple):
    """``config`` has the settings for further clients, under Kafka's names."""

    admin: Admin
    cluster: Cluster
    config: Mapping[str, str]

    def reader(self, isolation_level: str) -> Consumer:
        """Return a consumer that commits nothing, even if the settings name a group."""
        config = applicable(self.config, "consumer")
        return Consumer.from_config(config, dialect="java", isolation_level=isolation_level, enable_auto_commit=False)
