"""Keys and values that have a registered schema, as text.

The registry may be served by this very process, so it is asked in a thread, before the records are shown. What it does
not know, and everything while it does not answer, is shown as bytes.
"""

from collections.abc import Sequence

from ottla.console.records.rendering import TEXT_MAX, Rendered, show_text
from ottla.formats.framing import Headers, Part
from ottla.formats.registry_client import RegistryClient, RegistryClientError
from ottla.formats.texts import SchemaTexts
from ottla.runtime.logging import get_logger

log = get_logger(__name__)


class RegisteredValues:
    """Reads what was written with the schemas of one registry."""

    def __init__(self, registry: RegistryClient) -> None:
        self._texts = SchemaTexts(registry)

    async def fetch_for(
        self, topic: str, part: Part, column: Sequence[bytes | None], headers: Sequence[Headers] | None = None
    ) -> None:
        """Fetch the schemas of a topic's keys or values, unless they are cached."""
        try:
            await self._texts.fetch(topic, part, column, headers)
        except RegistryClientError as error:
            log.warning("values with a registered schema are shown as bytes", reason=error)

    def knows(self, topic: str, part: Part, value: bytes | None, headers: Headers = ()) -> bool:
        """Return True if the schema of a value is cached."""
        return self._texts.kind(topic, part, value, headers) is not None

    def show(
        self, topic: str, part: Part, value: bytes, headers: Headers = (), characters_max: int = TEXT_MAX
    ) -> Rendered | None:
        """Return a value as JSON, or None if it cannot be read with its schema."""
        try:
            text = self._texts.text(topic, part, value, headers)
        except Exception as error:
            # Of any kind: these may be bytes of something else, which only look as if an id came first.
            log.debug("a value does not match its schema", reason=error)
            return None
        return None if text is None else show_text(text.decode(), "json", len(value), characters_max)
