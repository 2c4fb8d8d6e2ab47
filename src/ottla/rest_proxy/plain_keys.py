"""The schemas of requests that name none, and what a key in a URL or a header means with such a schema.

Writing a key and reading its history have to arrive at the same bytes.
"""

from contextlib import suppress

import msgspec
from msgspec import Raw

from ottla.formats.framing import Part
from ottla.formats.registry_client import topic_subject
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.encoding import Access, Encoder, SchemaChoice
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.produce.sending import encoded
from ottla.services.http import HttpError


async def latest_encoder(clients: Clients, topic: str, part: Part, access: Access = "Write") -> Encoder | None:
    """Return the encoder with the latest schema of a topic's keys or values, if they have one."""
    if not clients.has_registry:
        return None
    choice = SchemaChoice(topic=topic, subject=topic_subject(topic, part), standard_avro=False, access=access)
    return await clients.encoders.find(choice)


def schema_key(encoder: Encoder, key: Raw | bytes) -> bytes:
    """A key from the query or a header is a string if its schema takes one, and else JSON: ``?key=7``.

    Raises ``HttpError`` 422.
    """
    data = None
    if isinstance(key, bytes):
        with suppress(HttpError, UnicodeDecodeError):
            data = encoded(encoder, Raw(msgspec.json.encode(key.decode())), "the key")
    data = data or encoded(encoder, Raw(bytes(key).strip()), "the key")
    if data is None:
        raise Code.CONVERSION_FAILED.error("the key is null, which stands for no key, and its schema takes no string")
    return data
