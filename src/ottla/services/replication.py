"""The replication factor of a service's own topic, on any Kafka cluster."""

from typing import Final

from ottla.client import Admin, KafkaError, NewTopic

REPLICAS: Final = 3
BROKER_DEFAULT: Final = -1


async def replication_factor(admin: Admin, topic: str, replicas_max: int) -> int:
    """Return the factor for the request that creates ``topic``: a replica on each registered broker, up to the maximum.

    If the cluster's default gives as many, it is left to the cluster: Ottla then adds replicas when brokers join.
    """
    brokers = (await admin.describe_cluster(fenced=True)).brokers
    replicas = min(replicas_max, len(brokers))
    if replicas_max < REPLICAS:
        return replicas
    by_default = (await admin.create_topics([NewTopic(topic, partitions=1)], validate_only=True))[topic]
    if isinstance(by_default, KafkaError) or by_default.replication_factor != replicas:
        return replicas
    return BROKER_DEFAULT
