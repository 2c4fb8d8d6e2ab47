"""Decodes and searches the records of `ottla consume`, with the code that the console uses (``formats.display``).

Unlike the console, the command prints a key or a value as its bytes unless it has a registered schema or the user has
chosen a decoding. A search looks at the decoded text in any case, so both find the same records.
"""

import re
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

import click
from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.output.printing import say
from ottla.cli.records.ndjson import JsonText
from ottla.cli.records.schema_values import known_registry, registry_client
from ottla.formats.display.decodings import Decoder, Decoding, decoder_for
from ottla.formats.display.key_encodings import KeyEncodings, key_encodings
from ottla.formats.display.records import Record, RecordDisplay, may_name_schemas
from ottla.formats.display.search import Scope, TextSearch
from ottla.formats.framing import Part

if TYPE_CHECKING:
    from ottla.formats.display.proto_files import ProtoFiles
    from ottla.formats.display.registered import RegisteredValues
    from ottla.formats.registry_client import RegistryClientError

BYTES: Final = re.compile(r"%[kvs]\{(hex|base64)\}|%[KS]")
"""Fields of a template that are about the bytes of a record."""
_BYTES_OF: Final[Mapping[Part, re.Pattern[str]]] = {
    "key": re.compile(r"%k\{(hex|base64)\}|%K"),
    "value": re.compile(r"%[vs]\{(hex|base64)\}|%S"),
}
_MESSAGE_OPTIONS: Final[Mapping[Part, str]] = {"key": "--key-message", "value": "--message"}


class DisplayOptions(Struct, frozen=True, kw_only=True):
    """The options of the command line. None means that an option was not given."""

    schema: bool | None = None
    registry: str | None = None
    search: str | None = None
    search_in: Scope | None = None
    key_as: Decoding | None = None
    value_as: Decoding | None = None
    proto: tuple[str, ...] = ()
    proto_path: tuple[str, ...] = ()
    message: str | None = None
    key_message: str | None = None


class Readable:
    """Selects the records that a search finds, and replaces keys and values by their text.

    Raises ``click.ClickException`` for options that do not fit each other or the template ``form``.
    """

    def __init__(self, options: DisplayOptions, config: Mapping[str, str], form: str) -> None:
        if options.search_in is not None and options.search is None:
            raise click.UsageError("--search-in needs --search")
        self._search = TextSearch(options.search, options.search_in or "all") if options.search else None
        self._decodings = _decodings(options, form)
        self._decoders = _decoders(self._decodings, options)
        self._url = None if options.schema is False else known_registry(options.registry, config)
        if options.schema and self._url is None:
            raise click.UsageError("--schema needs a registry: pass --registry URL")
        # The formats for exact copies print bytes, unless --schema is given.
        is_exact = form.lower() == "json" or BYTES.search(form) is not None
        self._prints_schemas = self._url is not None and (options.schema or not is_exact)
        self._needs_registry = bool(options.schema or options.registry)
        self._config = config if self._needs_registry else {"max.retries": "0", **config}
        self._displays: dict[str, RecordDisplay] = {}

    @property
    def decodes_keys(self) -> bool:
        """True if the user has chosen a decoding for keys."""
        return "key" in self._decodings

    async def records(self, records: Sequence[Record]) -> Sequence[Record]:
        """Return those of one topic's records that the search finds, as they are printed. Raises ``Failure``."""
        decodes = bool(self._decodings) or (self._prints_schemas and may_name_schemas(records))
        if not records or (not decodes and self._search is None):
            return records
        topic = records[0].topic
        if topic not in self._displays:
            self._displays[topic] = RecordDisplay(topic, self._registered, self._decoders)
        display = self._displays[topic]
        await display.prepare(records)
        if self._search is not None:
            records = [record for record in records if self._search.matches(record, display)]
        if decodes and (self._decodings or display.may_have_schemas):
            records = [self._decoded(record, display) for record in records]
        return records

    def key_encodings(self, topic: str, printed: bytes) -> KeyEncodings:
        """Return the bytes that a key may have if it is printed like this. Blocks. Raises ``ScanNeeded``."""
        decoding = self._decodings.get("key")
        registry = None
        if self._url is not None and (self._prints_schemas or decoding == "auto"):
            registry = registry_client(self._url, self._config)
        return key_encodings(printed, decoding, topic, registry)

    @cached_property
    def _registered(self) -> "RegisteredValues | None":
        if self._url is None:
            return None
        return registered_values(self._url, self._config, is_required=self._needs_registry)

    def _decoded(self, record: Record, display: RecordDisplay) -> Record:
        key = self._text("key", record.key, record, display)
        value = self._text("value", record.value, record, display)
        return record if key is record.key and value is record.value else replace(record, key=key, value=value)

    def _text(self, part: Part, data: bytes | None, record: Record, display: RecordDisplay) -> bytes | None:
        if data is None:
            return None
        if part in self._decodings:
            rendered = display.render(part, data, record.headers)
        elif self._prints_schemas and (with_schema := display.with_schema(part, data, record.headers)):
            rendered = with_schema
        else:
            return data
        return JsonText(rendered.text.encode()) if rendered.form == "json" else rendered.text.encode()


def registered_values(url: str, config: Mapping[str, str], *, is_required: bool) -> "RegisteredValues":
    """Return the decoder of a registry. If that fails, it warns once, or raises ``Failure`` if required."""
    from ottla.formats.display.registered import RegisteredValues

    has_warned = False

    def on_failure(error: "RegistryClientError") -> None:
        nonlocal has_warned
        if is_required:
            from ottla.cli.calls.schemas import failure_of

            raise failure_of(error) from None
        if not has_warned:
            say(f"values with a registered schema are printed as bytes: {error}")
        has_warned = True

    return RegisteredValues(registry_client(url, config), on_failure)


def _decodings(options: DisplayOptions, form: str) -> dict[Part, Decoding]:
    """Return the decodings that the user has chosen. The options for Protobuf imply that decoding."""
    key_as = options.key_as
    value_as = options.value_as
    if key_as is None and options.key_message is not None:
        key_as = "protobuf"
    if value_as is None and (options.message is not None or (options.proto and key_as != "protobuf")):
        value_as = "protobuf"
    chosen: dict[Part, Decoding | None] = {"key": key_as, "value": value_as}
    decodings = {part: decoding for part, decoding in chosen.items() if decoding is not None}
    for part, decoding in decodings.items():
        if field := _BYTES_OF[part].search(form):
            raise click.UsageError(
                f"{field[0]} is about the bytes of the {part}, so it cannot be decoded as {decoding}"
            )
    return decodings


def _decoders(decodings: Mapping[Part, Decoding], options: DisplayOptions) -> dict[Part, Decoder]:
    proto = _proto_files(options, is_needed="protobuf" in decodings.values())
    messages: dict[Part, str | None] = {"key": options.key_message, "value": options.message}
    decoders = {}
    for part, decoding in decodings.items():
        if messages[part] is not None and decoding != "protobuf":
            raise click.UsageError(f"{_MESSAGE_OPTIONS[part]} cannot be combined with --{part}-as {decoding}")
        try:
            decoder = decoder_for(decoding, proto, messages[part] or "")
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint=_MESSAGE_OPTIONS[part]) from None
        if decoder is not None:
            decoders[part] = decoder
    return decoders


def _proto_files(options: DisplayOptions, *, is_needed: bool) -> "ProtoFiles | None":
    if not options.proto:
        if is_needed or options.proto_path:
            raise click.UsageError("decoding Protobuf needs --proto FILE")
        return None
    if not is_needed:
        raise click.UsageError("--proto is given, but neither keys nor values are decoded as protobuf")
    from ottla.cli.records.proto_imports import load_proto_files

    return load_proto_files(options.proto, options.proto_path)
