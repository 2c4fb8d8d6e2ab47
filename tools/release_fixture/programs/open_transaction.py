"""Writes a record to each partition of some topics, and exits with its transaction open.

python open_transaction.py BOOTSTRAP TRANSACTIONAL_ID TOPIC ...
"""

import os
import sys

from ottla.client.sync import Producer

bootstrap, transactional_id, *topics = sys.argv[1:]
with Producer(bootstrap, transactional_id=transactional_id, transaction_timeout_ms=900_000) as producer:
    producer.begin_transaction()
    for topic in topics:
        for partition in producer.partitions_for(topic).partitions:
            producer.send(topic, b"uncommitted", key=b"uncommitted", partition=partition)
    os._exit(0)  # Closing the producer would abort the transaction.
