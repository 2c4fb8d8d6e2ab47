"""What a topic already holds. Its readers expect schema ids either in all records or in none."""

from collections.abc import Mapping

from ottla.analytics.decoding.encodings import names_schema
from ottla.analytics.decoding.records import Records
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.table import sample_of
from ottla.client import AuthorizationError, UnknownTopicError
from ottla.formats.framing import Part

Framing = Mapping[Part, bool]
"""Whether most keys and most values have a schema id. A part is missing if no record shows it."""


def framing_of(execution: Execution, topic: str) -> Framing:
    """Sample a topic. Nothing is known of one that is new, or that the user may only write."""
    try:
        with execution.cleanup:
            records = Records(sample_of(execution, execution.request(execution.cluster.snapshot(topic))))
    except (UnknownTopicError, AuthorizationError):
        return {}
    framing = {}
    for sample in (records.keys, records.values):
        pairs = zip(sample.data, sample.headers(), strict=True)
        has_id = [names_schema(sample.part, data, headers) for data, headers in pairs if data is not None]
        if has_id:
            framing[sample.part] = 2 * sum(has_id) >= len(has_id)
    return framing
