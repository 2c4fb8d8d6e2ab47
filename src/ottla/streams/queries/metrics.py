"""The status of an instance as Prometheus metrics."""

from collections.abc import Iterable

from ottla.runtime.metrics import Exposition, labels
from ottla.runtime.process_metrics import add_process_metrics
from ottla.streams.queries.status import Status, TaskStatus


def instance_metrics(application: str, status: Status) -> str:
    """Return the response to ``GET /metrics``."""
    exposition, named = Exposition(), labels(application=application)
    add_process_metrics(exposition)
    exposition.gauge("ottla_streams_ready", "1 if /readyz of the instance succeeds.").add(not status.not_ready, named)
    if status.last_error is not None:
        failed_at = exposition.gauge("ottla_streams_last_error_timestamp_seconds", "Time of the last retriable error.")
        failed_at.add(status.last_error.timestamp / 1000, named)
    exposition.gauge("ottla_streams_warnings", "Warnings in the status of the instance.").add(
        len(status.warnings), named
    )
    add_task_metrics(exposition, application, status.tasks)
    return exposition.text()


def add_task_metrics(exposition: Exposition, application: str, tasks: Iterable[TaskStatus]) -> None:
    """Add the state, the progress and the lag of tasks. An unknown lag has no sample."""
    states = exposition.gauge("ottla_streams_task_state", "Always 1; the label has the state of a task.")
    processed = exposition.counter("ottla_streams_processed_records_total", "Records that a task has processed.")
    dropped = exposition.counter("ottla_streams_dropped_records_total", "Records that a task has dropped, by reason.")
    lags = exposition.gauge("ottla_streams_task_lag", "Offsets of an input topic that a task has not processed.")
    remaining = exposition.gauge("ottla_streams_restore_lag", "Offsets of its changelog that a store has not read.")
    watermarks = exposition.gauge(
        "ottla_streams_watermark_timestamp_seconds", "Event time up to which a task may process."
    )
    holders = exposition.gauge(
        "ottla_streams_task_held_back", "Always 1; the label has the partition that holds the watermark back."
    )
    for task in tasks:
        named = labels(application=application, task=task.id)
        states.add(1, f"{named},{labels(state=task.state)}")
        if task.state == "running":
            processed.add(task.processed, named)
        if task.watermark is not None:
            watermarks.add(task.watermark / 1000, named)
        if task.held_back_by is not None:
            holders.add(1, f"{named},{labels(by=task.held_back_by)}")
        for reason, count in task.dropped.items():
            dropped.add(count, f"{named},{labels(reason=reason)}")
        for topic, lag in task.lag.items():
            if lag is not None:
                lags.add(lag, f"{named},{labels(topic=topic)}")
        for store, restoration in task.restoration.items():
            if restoration.end_offset is not None:
                remaining.add(max(0, restoration.end_offset - restoration.offset), f"{named},{labels(store=store)}")
