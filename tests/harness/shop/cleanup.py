"""Lets the topics that Ottla compacts or purges show within minutes that they level off.

With the defaults, a segment is closed after a week or 100 MB at least, and transaction markers stay for a day.
"""

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness.shop.application import Shop

KEPT = ("shop.", "dlq.")
"""The beginnings of the topics that keep their records for a week or for ever."""
SHORT_TIMES = {"segment.ms": "60000", "delete.retention.ms": "60000"}
REQUEST_SECONDS = 60


def shorten_segments(shop: Shop) -> None:
    admin = AdminClient(shop.cluster.admin.client)
    entries = [ConfigEntry(*each, incremental_operation=AlterConfigOpType.SET) for each in SHORT_TIMES.items()]
    topics = [name for name in admin.list_topics(timeout=REQUEST_SECONDS).topics if not name.startswith(KEPT)]
    resources = [ConfigResource(ConfigResource.Type.TOPIC, name, incremental_configs=entries) for name in topics]
    for result in admin.incremental_alter_configs(resources).values():
        result.result(REQUEST_SECONDS)
