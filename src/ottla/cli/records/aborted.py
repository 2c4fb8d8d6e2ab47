"""Tell the user of `ottla consume` what its isolation level does to a copy of the records."""

from collections.abc import Collection

from ottla.cli.connection import Connection
from ottla.cli.output.printing import say
from ottla.client import Consumer, KafkaError
from ottla.client._internal import Fetched, reads_committed
from ottla.model import TopicPartition
from ottla.operations.findings import shown_names
from ottla.records.batch import iter_headers
from ottla.records.control import read_end_transaction


class AbortWarning:
    """Warns once, at the first abort marker that a consumer with ``read_uncommitted`` gets."""

    def __init__(self, consumer: Consumer) -> None:
        self._consumer = consumer
        self._has_warned = False

    def __call__(self, fetched: Fetched) -> None:
        if self._has_warned or reads_committed(self._consumer):
            return
        for position, header in iter_headers(fetched.data, partial_tail=True):
            if not header.is_control or header.base_offset < fetched.offset:
                continue
            end = read_end_transaction(fetched.data[position : position + header.size])
            if end is not None and not end.committed:
                self._has_warned = True
                say(
                    f"warning: {fetched.partition.topic} has aborted transactions. Their records are printed too, and "
                    "`ottla produce` would commit them; --isolation read_committed leaves them out"
                )
                return


async def note_open_transactions(connection: Connection, partitions: Collection[TopicPartition]) -> None:
    """Name the partitions that ``read_committed`` ends early, if the user has not chosen that level."""
    async with connection.admin() as admin:
        ends = await admin.list_offsets(dict.fromkeys(partitions, "latest"))
        # Asked last, a stable offset below the end proves an open transaction.
        stable = await admin.list_offsets(dict.fromkeys(partitions, "latest"), read_committed=True)
    held = []
    for partition in partitions:
        end, stable_end = ends[partition], stable[partition]
        if (
            not isinstance(end, KafkaError)
            and not isinstance(stable_end, KafkaError)
            and stable_end.offset < end.offset
        ):
            held.append(str(partition))
    if held:
        say(
            f"note: the output ends before an open transaction in {shown_names(sorted(held))}; "
            "--isolation read_uncommitted prints all records"
        )
