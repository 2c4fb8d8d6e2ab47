"""Ingest buffering: a topic absorbs bursts of lines, and a database takes them in batches, each line exactly once.

usage: python ingest_buffer.py accept < LINES
       python ingest_buffer.py load DATABASE
"""

import os
import sqlite3
import sys
from collections.abc import Iterable
from contextlib import closing

from ottla.client import TopicPartition
from ottla.client.sync import Consumer, Producer
from ottla.formats import STRING

BOOTSTRAP = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")
TOPIC = "sensor-readings"
BATCH_RECORDS = 5000
TABLES = """
CREATE TABLE IF NOT EXISTS readings (line TEXT);
CREATE TABLE IF NOT EXISTS offsets (partition INTEGER PRIMARY KEY, next_offset INTEGER NOT NULL);
"""


def accept(lines: Iterable[str]) -> int:
    """Append the lines to the topic in compressed batches, and return how many were acknowledged."""
    with Producer(BOOTSTRAP, compression="zstd", value_serializer=STRING) as producer:
        return producer.send_many(TOPIC, (line.rstrip("\n") for line in lines))


def load(database: sqlite3.Connection) -> int:
    """Insert the lines that have arrived since the last load, and return their number. Run one loader at a time."""
    database.executescript(TABLES)
    stored = dict(database.execute("SELECT partition, next_offset FROM offsets"))
    loaded = 0
    with Consumer(BOOTSTRAP, topics=[TOPIC], auto_offset_reset="none", value_deserializer=STRING) as consumer:
        # If retention has deleted lines after a stored offset, "none" makes that an error instead of a silent gap.
        starts = consumer.start_offsets() | {TopicPartition(TOPIC, number): stored[number] for number in stored}
        ends = consumer.end_offsets()
        consumer.assign(starts)
        while any(consumer.position(partition) < end for partition, end in ends.items()):
            records = consumer.get_many(BATCH_RECORDS)
            offsets = {record.partition: record.offset + 1 for record in records}
            # Rows and offsets are committed in one transaction, so a crash neither loses nor repeats a line.
            with database:
                database.executemany("INSERT INTO readings VALUES (?)", [(record.value,) for record in records])
                database.executemany("REPLACE INTO offsets VALUES (?, ?)", offsets.items())
            loaded += len(records)
    return loaded


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["accept"]:
            print("accepted", accept(sys.stdin))
        case ["load", path]:
            with closing(sqlite3.connect(path)) as connection:
                print("loaded", load(connection))
        case _:
            sys.exit(__doc__)
