"""The source's settings, by Confluent's names."""

import codecs
from collections.abc import Iterator
from typing import Final

from ottla.connect.api import ConfigError, Definition, Setting, Type, Values
from ottla.connect.connectors.objects.providers import Provider
from ottla.connect.connectors.objects.settings import SHARED
from ottla.formats.csv.splitter import LINE_ENDS
from ottla.formats.java.regex import Regex
from ottla.settings.setting import group, ignored, rejected


def topic_patterns(mappings: tuple[str, ...]) -> list[tuple[str, Regex]]:
    """Parse `topic.regex.list`. Raises ``ValueError``."""
    parts = [mapping.partition(":") for mapping in mappings]
    if not all(topic and pattern for topic, _, pattern in parts):
        raise ValueError("expected a list of topic:regex")
    return [(topic.strip(), Regex(pattern)) for topic, _, pattern in parts]


def _check_charset(name: str) -> None:
    try:
        has_plain_lines = "a\n".encode(codecs.lookup(name).name) == b"a\n"
    except LookupError:
        has_plain_lines = False
    if not has_plain_lines:
        raise ValueError(f"{name} is not a known character set that extends ASCII")


def _only(name: str, documentation: str, value: bool) -> Setting[bool]:
    return Setting(name, Type.BOOLEAN, documentation, value, choices=(str(value).lower(),), importance="LOW")


_READING: Final = group(
    "Reading",
    MODE := Setting(
        "mode",
        Type.STRING,
        "RESTORE_BACKUP reads a sink's objects into their topics and partitions. GENERIC reads any objects.",
        "RESTORE_BACKUP",
        choices=("RESTORE_BACKUP", "GENERIC"),
        importance="HIGH",
    ),
    TOPIC_REGEX_LIST := Setting(
        "topic.regex.list",
        Type.LIST,
        "For GENERIC, `topic:regex`: an object goes to each topic whose expression matches its whole name.",
        (),
        validator=topic_patterns,
    ),
    RECORD_BATCH_MAX_SIZE := Setting("record.batch.max.size", Type.INT, "The most records of a poll.", 200, minimum=1),
    FILE_DISCOVERY_STARTING_TIMESTAMP := Setting(
        "file.discovery.starting.timestamp", Type.LONG, "Objects last modified before this are skipped.", 0
    ),
    FORMAT_JSON_SCHEMA_ENABLE := Setting(
        "format.json.schema.enable", Type.BOOLEAN, "Whether JSON lines have `schema` and `payload`.", False
    ),
    BEHAVIOR_ON_ERROR := Setting(
        "behavior.on.error",
        Type.STRING,
        "For input that cannot be read, `fail` applies the error policy; `log` and `ignore` skip it.",
        "fail",
        choices=("fail", "log", "ignore"),
    ),
    *rejected("value.schema", "read CSV as text, and use the Cast transform"),
    _only("file.metadata.headers.enable", "Whether records have headers about their object.", False),
    *ignored("parse.error.topic.prefix", "use errors.deadletterqueue.topic.name"),
    *ignored(
        "partitioner.class, partition.field.name, path.format, partition.duration.ms, locale, timezone, "
        "timestamp.extractor, timestamp.field, folders",
        "all directories are searched",
    ),
    *ignored(
        "task.batch.size, bucket.scan.executor.threads, bucket.scan.parallel.enabled, "
        "bucket.listing.max.objects.threshold",
        "each task lists the bucket itself, with bounded memory",
    ),
)
_CSV: Final = group(
    "CSV",
    CSV_SEPARATOR_CHAR := Setting(
        "csv.separator.char", Type.INT, "The separator's code; 0 is a tab.", 44, minimum=0, maximum=127
    ),
    CSV_QUOTE_CHAR := Setting("csv.quote.char", Type.INT, "The quote's code.", 34, minimum=1, maximum=127),
    CSV_FILE_CHARSET := Setting(
        "csv.file.charset", Type.STRING, "The character set.", "UTF-8", validator=_check_charset
    ),
    CSV_SKIP_LINES := Setting("csv.skip.lines", Type.INT, "The lines to skip at the start of an object.", 0, minimum=0),
    CSV_FIRST_ROW_AS_HEADER := Setting(
        "csv.first.row.as.header", Type.BOOLEAN, "If false, the fields are `column01` and so on.", True
    ),
    CSV_NULL_FIELD_INDICATOR := Setting(
        "csv.null.field.indicator",
        Type.STRING,
        "Which empty cells are null. The default is NEITHER for GENERIC, and EMPTY_SEPARATORS for RESTORE_BACKUP.",
        choices=("NEITHER", "EMPTY_SEPARATORS", "EMPTY_QUOTES", "BOTH"),
    ),
    _only("csv.rfc.4180.parser.enabled", "Whether CSV follows RFC 4180.", True),
    _only("csv.ignore.quotations", "Whether quotes are plain text.", False),
    _only("csv.strict.quotes", "Whether text outside quotes is dropped.", False),
    *ignored(
        "csv.escape.char, csv.ignore.leading.whitespace, csv.keep.carriage.return, csv.case.sensitive.field.names",
        "cells and names are kept as RFC 4180 defines them",
    ),
)


def source_settings(provider: Provider) -> Definition:
    return Definition(*provider.settings, *group("Objects", *SHARED, provider.poll_interval), *_READING, *_CSV)


def source_errors(config: Values) -> Iterator[ConfigError]:
    """Yield the errors that involve several settings."""
    if config[MODE] == "GENERIC" and not config[TOPIC_REGEX_LIST]:
        yield ConfigError("topic.regex.list", "the mode GENERIC needs at least one topic:regex")
    if config[MODE] != "GENERIC" and config[TOPIC_REGEX_LIST]:
        yield ConfigError("topic.regex.list", "it needs mode=GENERIC")
    if chr(separator_code(config)) in LINE_ENDS + chr(config[CSV_QUOTE_CHAR]):
        yield ConfigError("csv.separator.char", "it must differ from csv.quote.char and from line breaks")
    if chr(config[CSV_QUOTE_CHAR]) in LINE_ENDS:
        yield ConfigError("csv.quote.char", "a line break is not allowed")


def separator_code(config: Values) -> int:
    """Return the code of the separator, for which 0 means a tab."""
    return int(config[CSV_SEPARATOR_CHAR]) or ord("\t")
