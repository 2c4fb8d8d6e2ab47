"""`ottla backup restore-topic`: produce a backup's committed records to a topic of a running cluster.

It uses only Kafka's protocol. ``run`` has the order of the steps; ``source`` reads the backup, and ``destination`` and
``appender`` write the topic (docs/design/tiering-and-backup.md#one-topic-into-a-running-cluster).

Invariant: the n-th committed record of a partition gets the offset ``base + n``, where ``base`` is the offset at which
the empty partition ended. So the end offset tells how far an interrupted restore has got, and a record of another
producer shows as a wrong offset.
"""
