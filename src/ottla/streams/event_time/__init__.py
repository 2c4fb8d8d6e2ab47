"""Restores the order of event time behind repartition topics (docs/design/streams.md#event-time).

A partition of a repartition topic interleaves the records of all upstream tasks, which may be days apart in event time
while they work off a backlog. The task that reads it buffers the records until the watermark has passed them, and then
processes them in the order of event time. Operators therefore see a backlog as they see live traffic.

For example, the upstream tasks A and B both have a backlog, and write these timestamps to one partition:

    offset      0    1    2    3    4
    writer      A    B    A    B    B
    timestamp   50   10   60   20   55

If A has committed up to time 60 and B up to time 20, the watermark is 20, and only the record at 10 is processed. When
B has committed up to 55, those at 20 and 50 follow. In the order of offsets, the first record would have closed the
windows of 10 and 20, and B's records would have been dropped as late.

A repartition topic that is read in this way is called *ordered*. The modules are:

    ordering      decides which repartition topics are ordered
    stamps        the *order time* by which a record is sorted, and the header that carries it
    runs          the buffered records, as sorted runs in memory or in temporary files
    reorder       the buffer of one partition, and how its progress is committed
    watermark     the buffers of one task, and the time up to which it may process
    holds         how an operator that delays rows holds back the event time of the operators behind it
    sorting       a store in which records wait for those holds, for operators that need them in order
    replay_guard  keeps brokers from deleting the changelog records of old windows

``runtime/watermarks`` finds out how far the upstream tasks are.
"""
