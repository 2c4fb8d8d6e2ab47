"""Restores the order of event time behind repartition topics (docs/design/streams.md#event-time).

A partition of a repartition topic interleaves the records of all upstream tasks, which may be days apart in event time
while they work off a backlog. The task that reads it holds the records back until the watermark has passed them, and
then processes them in the order of event time. Operators therefore see a backlog as they see live traffic.

    ordering      which repartition topics need this
    stamps        the time by which a record is ordered, and the header that carries it
    runs          the records that are held back, in memory or in temporary files
    reorder       the buffer of one partition, and how its progress is committed
    watermark     the buffers of one task, and the time up to which it may process
    replay_guard  keeps the state of old windows in their changelogs

``runtime/watermarks`` finds out how far the upstream tasks are.
"""
