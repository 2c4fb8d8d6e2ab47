"""The routes that produce. At ``/topics/{topic}`` the content type decides between the v2 API and a plain body."""

import re
from typing import Any, Final

from starlette.responses import Response

from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.media_types import FORMATS, V2, Format
from ottla.rest_proxy.produce.envelope import Envelope, Offsets, produce_envelope
from ottla.rest_proxy.produce.plain import CONDITIONS, Appended, PlainOptions, produce_plain
from ottla.rest_proxy.produce.records import DeliveryReport, NewRecord, produce_records
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.rest_proxy.routes.v3.resources import CLUSTER, cluster_of
from ottla.services.http import JSON, HttpError

STREAMING_PATHS: Final = re.compile(r"/v3/clusters/[^/]+/topics/[^/]+/records")
_VENDOR: Final = "application/vnd.kafka"
_ENVELOPE_TYPE: Final = re.compile(rf"{re.escape(_VENDOR)}(?:\.({'|'.join(Format)}))?(?:\.v[12])?\+json")
"""Version 1 has the same envelope."""


async def produce(call: Call) -> Response:
    _refuse_compression(call)
    topic, partition = _writable_topic(call), call.request.path_params.get("partition")
    embedded = envelope_format(call.content_type)
    if embedded is None:
        return await produce_plain(call, topic, partition)
    if call.query(PlainOptions) != PlainOptions() or any(name in call.request.headers for name in CONDITIONS):
        raise HttpError(400, "in the v2 API, each record has its own key, headers and expected_offset")
    return await produce_envelope(call, embedded, topic, partition)


async def produce_v3(call: Call) -> Response:
    _refuse_compression(call)
    if any(name in call.request.headers for name in CONDITIONS):
        raise HttpError(400, "in the v3 API, the condition of a record is its expected_offset")
    return await produce_records(call, (await cluster_of(call)).cluster_id, _writable_topic(call))


def envelope_format(content_type: str) -> Format | None:
    """Return the embedded format of a v2 request, or None for a plain body. Raises ``HttpError`` 415."""
    if not content_type.startswith(_VENDOR):
        return None
    found = _ENVELOPE_TYPE.fullmatch(content_type)
    if found is None:
        raise HttpError(415, f"{content_type} is not supported; the v2 API has {', '.join(FORMATS)}")
    return Format(found[1] or Format.BINARY)


def _writable_topic(call: Call) -> str:
    topic = call.topic
    if topic in INTERNAL_TOPICS:
        raise Code.BAD_KAFKA_REQUEST.error(f"only the brokers write to {topic}")
    return topic


def _refuse_compression(call: Call) -> None:
    if call.request.headers.get("content-encoding", "identity").lower() != "identity":
        raise HttpError(415, "Content-Encoding is not supported: send the body uncompressed")


def _topic_endpoint(path: str, target: str) -> Endpoint:
    return Endpoint(
        "POST",
        path,
        produce,
        f"Produce to {target}: the records of a v2 request, or any other body as one record.",
        response={V2: Offsets, JSON: Appended},
        body={**dict.fromkeys(FORMATS, Envelope), "*/*": Any},
        query=PlainOptions,
        headers=CONDITIONS,
        negotiates=False,
        is_change=False,
    )


ENDPOINTS: Final = (
    _topic_endpoint("/topics/{topic}", "a topic"),
    _topic_endpoint("/topics/{topic}/partitions/{partition:int}", "a partition"),
    Endpoint(
        "POST",
        f"{CLUSTER}/topics/{{topic}}/records",
        produce_v3,
        "Produce one record, or a stream of concatenated records with a line for each in the response.",
        response=DeliveryReport,
        body=NewRecord,
        produces=(JSON,),
        negotiates=False,
        is_change=False,
    ),
)
