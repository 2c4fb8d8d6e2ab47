"""Records as requests: the URL's template, the text of each record, and batches.

A record's data is only ever data: it is percent-encoded in a URL, cannot choose the host, and is not expanded again.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final
from urllib.parse import quote

from msgspec import Struct

from ottla.connect.api import ConfigError, DataType, SinkRecord, Values
from ottla.connect.connectors.http import settings
from ottla.connect.converters.json_converter import JsonCodec
from ottla.formats.java.regex import Regex
from ottla.formats.types.connect_text import to_text
from ottla.runtime.http_client import parse_endpoint

_VARIABLE: Final = re.compile(r"\$\{([^{}]+)\}")
_REPLACEMENT_VARIABLE: Final = re.compile(r"(?<!\\)\$\{(key|topic)\}")
_URL: Final = re.compile(r"(https?://[^/?#]*)([^#]*)", re.IGNORECASE)
_URL_SYNTAX: Final = "/?&=%:@!$'()*+,;"


class UrlTemplate:
    """A URL with variables after its host."""

    def __init__(self, url: str) -> None:
        """Raises ``ValueError``."""
        if (match := _URL.fullmatch(url.strip())) is None:
            raise ValueError("expected a URL that starts with http:// or https:// and has no fragment")
        if _VARIABLE.search(match[1]):
            raise ValueError("variables are only allowed in the path and the query: a record must not choose the host")
        parse_endpoint(_VARIABLE.sub("", match[0]))
        self.origin = parse_endpoint(match[1])
        self._parts = _VARIABLE.split("/" + match[2].removeprefix("/"))
        self._parts[::2] = [quote(literal, safe=_URL_SYNTAX) for literal in self._parts[::2]]
        self.has_variables = len(self._parts) > 1

    def target(self, record: SinkRecord) -> str:
        """Return the path and the query for a record. Raises ``ValueError``."""
        parts = self._parts.copy()
        parts[1::2] = [quote(_variable(name, record, required=True), safe="") for name in parts[1::2]]
        target = "".join(parts)
        # Servers resolve such segments even if they are percent-encoded: DELETE /users/${key} would reach /users/.
        if _special_segments(target) > _special_segments("x".join(parts[::2])):
            raise ValueError("a variable makes a segment of the URL's path empty, . or ..")
        return target


class Part(Struct, frozen=True):
    """One record's share of a request. A delete has no content."""

    record: SinkRecord
    target: str
    batch_key: str
    content: bytes | None


class Request(Struct, frozen=True):
    method: str
    target: str
    body: bytes | None
    records: list[SinkRecord]


class Requests:
    """Builds the requests of one task."""

    def __init__(self, config: Values) -> None:
        """Raises ``ConfigError``."""
        self._config = config
        try:
            self.url = UrlTemplate(config[settings.HTTP_API_URL])
        except ValueError as error:
            raise ConfigError("http.api.url", str(error)) from None
        self._replacements = _replacements(config)
        self._json = JsonCodec(schemas=False, decimals_as_numbers=config[settings.JSON_DECIMAL_FORMAT] == "NUMERIC")
        self._is_json = config[settings.REQUEST_BODY_FORMAT] == "json"
        self.content_type = "application/json" if self._is_json else "text/plain; charset=UTF-8"
        prefix = config[settings.BATCH_PREFIX]
        separator = config[settings.BATCH_SEPARATOR]
        suffix = config[settings.BATCH_SUFFIX]
        if self._is_json and config[settings.BATCH_JSON_AS_ARRAY]:
            if separator != ",":
                config.warnings.append("batch.separator has no effect: batch.json.as.array is true")
                separator = ","
            # A prefix may open the array itself, as in {"records":[.
            if not (prefix.rstrip().endswith("[") and suffix.lstrip().startswith("]")):
                prefix, suffix = f"{prefix}[", f"]{suffix}"
        self._prefix, self._separator, self._suffix = prefix.encode(), separator.encode(), suffix.encode()

    def part(self, record: SinkRecord) -> Part:
        """Raises ``ValueError`` for a record that cannot be sent."""
        target = self.url.target(record)
        if record.value is None:
            return Part(record, target, "", None)
        batch_key = _VARIABLE.sub(lambda match: _variable(match[1], record), self._config[settings.BATCH_KEY_PATTERN])
        return Part(record, target, batch_key, self._content(record))

    def batched(self, parts: Iterable[Part]) -> Iterator[Request]:
        """Yield requests in which the records of each URL and batch key keep their order, also around deletes."""
        batches: dict[tuple[str, str], list[Part]] = {}
        for part in parts:
            if part.content is None:
                yield from map(self._request, batches.values())
                batches.clear()
                yield Request("DELETE", part.target, None, [part.record])
                continue
            key = part.target, part.batch_key
            batches.setdefault(key, []).append(part)
            if len(batches[key]) == self._config[settings.BATCH_MAX_SIZE]:
                yield self._request(batches.pop(key))
        yield from map(self._request, batches.values())

    def _request(self, batch: list[Part]) -> Request:
        body = self._prefix + self._separator.join(part.content or b"" for part in batch) + self._suffix
        return Request(self._config[settings.REQUEST_METHOD], batch[0].target, body, [part.record for part in batch])

    def _content(self, record: SinkRecord) -> bytes:
        value = record.value
        if not self._is_json and isinstance(value, str | bytes):
            content = value.encode() if isinstance(value, str) else value
        else:
            content = self._json.to_bytes(record.topic, value, record.value_schema) or b""
        for pattern, template in self._replacements:
            filled = tuple(_variable(part.name, record) if isinstance(part, _Variable) else part for part in template)
            content = pattern.replace_all(content.decode(), filled).encode()
        return content


class _Variable(Struct, frozen=True):
    name: str


def _replacements(config: Values) -> list[tuple[Regex, list[str | int | _Variable]]]:
    if not config[settings.REGEX_PATTERNS]:
        if config[settings.REGEX_REPLACEMENTS]:
            raise ConfigError("regex.replacements", "this setting needs regex.patterns")
        return []
    separator = config[settings.REGEX_SEPARATOR]
    patterns, texts = (
        text.split(separator) if separator else [text]
        for text in (config[settings.REGEX_PATTERNS], config[settings.REGEX_REPLACEMENTS])
    )
    if len(patterns) != len(texts):
        raise ConfigError("regex.replacements", f"there are {len(texts)} replacements for {len(patterns)} patterns")
    replacements = []
    try:
        for pattern, text in zip(map(Regex, patterns), texts, strict=True):
            template: list[str | int | _Variable] = []
            for index, piece in enumerate(_REPLACEMENT_VARIABLE.split(text)):
                template += [_Variable(piece)] if index % 2 else pattern.template(piece)
            replacements.append((pattern, template))
    except ValueError as error:
        raise ConfigError("regex.patterns", str(error)) from None
    return replacements


def _variable(name: str, record: SinkRecord, *, required: bool = False) -> str:
    """Return the text of `topic`, of `key`, or of a field of the value, with dots for nested ones."""
    if name == "topic":
        return record.topic
    value, schema = (record.key, record.key_schema) if name == "key" else _field(name, record)
    if value is None and required:
        raise ValueError(f"the record has no value for ${{{name}}}")
    return value.decode() if isinstance(value, bytes) else to_text(value, schema)


def _field(path: str, record: SinkRecord) -> tuple[Any, DataType | None]:
    value, schema = record.value, record.value_schema
    for name in [path] if isinstance(value, dict) and path in value else path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
        field = schema and schema.field(name)
        schema = field.type if field else None
    return value, schema


def _special_segments(target: str) -> int:
    return sum(segment in ("", ".", "..") for segment in target.partition("?")[0].split("/"))
