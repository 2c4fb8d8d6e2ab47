"""MirrorHeartbeatConnector: writes a heartbeat periodically. Its mirrored copies show which flows are working."""

import time
from typing import ClassVar

from ottla.client.sync import Admin
from ottla.connect.api import SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.connectors.mirror import settings
from ottla.connect.connectors.mirror.flow import HEARTBEATS, Flow, MirrorConnector
from ottla.connect.connectors.mirror.records import heartbeat
from ottla.connect.connectors.mirror.source import BYTES


class MirrorHeartbeatConnector(MirrorConnector):
    """Apache Kafka's MirrorHeartbeatConnector."""

    reads_source: ClassVar[bool] = False

    def open(self, config: Values, context: SourceContext) -> "MirrorHeartbeats":
        flow = Flow(config, context.kafka)
        if config[settings.EMIT_HEARTBEATS.enabled] and not context.dry_run:
            with Admin.from_config(flow.client("target", "admin")) as target:
                flow.create_internal_topic(target, HEARTBEATS, settings.HEARTBEATS_REPLICAS)
        return MirrorHeartbeats(flow)


class MirrorHeartbeats(SourceTask):
    def __init__(self, flow: Flow) -> None:
        self._flow = flow
        self._timer = flow.timer(settings.EMIT_HEARTBEATS)

    def poll(self) -> list[SourceRecord]:
        if not self._timer.is_due():
            return []
        key, value = heartbeat(self._flow.source_alias, self._flow.target_alias, time.time_ns() // 1_000_000)
        return [SourceRecord(topic=HEARTBEATS, partition=0, key=key, key_schema=BYTES, value=value, value_schema=BYTES)]
