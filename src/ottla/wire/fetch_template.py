"""The template for the most frequent answer of a fetch session: records of one partition. Broker and client use it."""

from ottla.model import Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.messages.fetch_response import FetchableTopicResponse, FetchResponse, PartitionData
from ottla.wire.template import ResponseTemplate


def fetch_template(
    version: int, session_id: int, topic_id: Uuid, partition: int, *, looks_for_aborted: bool
) -> ResponseTemplate:
    """Return the template; its numbers are high watermark, last stable offset and log start offset.

    It needs version 13 or higher, which has topic ids. ``looks_for_aborted`` is set for consumers with read_committed:
    their answers have an empty list of aborted transactions, those of other consumers have null.
    """

    def answer(high_watermark: int, last_stable_offset: int, log_start_offset: int) -> FetchResponse:
        data = PartitionData(
            partition_index=partition,
            high_watermark=high_watermark,
            last_stable_offset=last_stable_offset,
            log_start_offset=log_start_offset,
            aborted_transactions=[] if looks_for_aborted else None,
            records=b"",
        )
        topic = FetchableTopicResponse(topic_id=topic_id, partitions=[data])
        return FetchResponse(session_id=session_id, responses=[topic])

    return ResponseTemplate(ApiKey.FETCH, version, "qqq", answer, records=True)
