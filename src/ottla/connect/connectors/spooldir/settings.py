"""The settings of the spool directory connectors."""

from typing import Final

from ottla.connect.connectors.spooldir.schemas import parse_schema
from ottla.formats.csv.encodings import check_encoding
from ottla.formats.csv.options import Caller, DateOrder, DecimalMark
from ottla.formats.java.datetimes.simple_format import SimpleDateFormat
from ottla.formats.java.datetimes.zones import zone_of
from ottla.formats.java.regex import Regex
from ottla.runtime.logging import get_logger
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, group, ignored

log = get_logger(__name__)

_CODE: Final = "it is a character's code, such as 9 for a tab"
CALLER: Final = Caller(
    error=lambda message, fix: ValueError(f"{message}; {fix}"),
    note=log.warning,
    delimiter="csv.separator.char",
    encoding="file.charset",
    decimal_mark="ottla.decimal.mark",
    date_order="ottla.date.order",
)
_MODEL: Final = "com.github.jcustenborder.kafka.connect.model"


def _check_character(code: int) -> None:
    if chr(code) in "\r\n":
        raise ValueError("a line break is not allowed")


def _character(name: str, documentation: str, default: int) -> Setting[int]:
    return Setting(
        name, Type.INT, documentation, default, minimum=0, maximum=0xFFFF, validator=_check_character, hint=_CODE
    )


def _schema(name: str, documentation: str) -> Setting[str]:
    return Setting(name, Type.STRING, documentation, "", validator=parse_schema)


def _timestamp_mode(*modes: str) -> Setting[str]:
    choices = ("PROCESS_TIME", "FILE_TIME", *modes)
    return Setting("timestamp.mode", Type.STRING, "Where a record's timestamp is from.", choices[0], choices=choices)


_FILES: Final = group(
    "Files",
    TOPIC := Setting("topic", Type.STRING, "The topic to write to.", required=True, importance="HIGH"),
    INPUT_PATH := Setting("input.path", Type.STRING, "The directory to read.", required=True, importance="HIGH"),
    INPUT_FILE_PATTERN := Setting(
        "input.file.pattern", Type.STRING, "A regex for whole file names.", required=True, validator=Regex
    ),
    INPUT_PATH_WALK_RECURSIVELY := Setting(
        "input.path.walk.recursively", Type.BOOLEAN, "Whether to read subdirectories too.", False
    ),
    FINISHED_PATH := Setting(
        "finished.path", Type.STRING, "The directory to which files are moved once they are committed.", ""
    ),
    ERROR_PATH := Setting(
        "error.path", Type.STRING, "The directory for files that cannot be read to their end.", required=True
    ),
    CLEANUP_POLICY := Setting(
        "cleanup.policy",
        Type.STRING,
        "What happens to a file once it is committed.",
        "MOVE",
        choices=("MOVE", "MOVEBYDATE", "DELETE", "NONE"),
    ),
    HALT_ON_ERROR := Setting(
        "halt.on.error", Type.BOOLEAN, "Whether an error that is not tolerated fails the task.", True
    ),
    FILE_MINIMUM_AGE_MS := Setting(
        "file.minimum.age.ms", Type.LONG, "How long a file must be unchanged before it is read.", 0, minimum=0
    ),
    FILES_SORT_ATTRIBUTES := Setting(
        "files.sort.attributes",
        Type.LIST,
        "The order in which files are read.",
        ("NameAsc",),
        choices=tuple(f"{name}{order}" for name in ("Name", "Length", "LastModified") for order in ("Asc", "Desc")),
    ),
    FILE_CHARSET := Setting(
        "file.charset",
        Type.STRING,
        "The encoding; by default that of the byte-order mark, else UTF-8, else Windows-1252.",
        validator=check_encoding,
        aliases=("csv.file.charset",),
    ),
    BATCH_SIZE := Setting("batch.size", Type.INT, "The maximum number of records in a batch.", 1000, minimum=1),
    EMPTY_POLL_WAIT_MS := Setting("empty.poll.wait.ms", Type.LONG, "How often to look for new files.", 500, minimum=1),
    PROCESSING_FILE_EXTENSION := Setting(
        "processing.file.extension",
        Type.STRING,
        "The suffix of the markers that a Java worker has left. They are not read, and none are written.",
        ".PROCESSING",
    ),
    METADATA_LOCATION := Setting(
        "metadata.location", Type.STRING, "Where a file's metadata goes.", "HEADERS", choices=("HEADERS", "NONE")
    ),
    *ignored("cleanup.policy.maintain.relative.path", "Subdirectories are always kept."),
    *ignored("task.partitioner, task.index, task.count", "Files are assigned to tasks by name."),
    *ignored("file.buffer.size.bytes", "Files are read in pieces of a fixed size."),
)
_SCHEMAS: Final = group(
    "Schemas",
    KEY_SCHEMA := _schema("key.schema", "The struct of the key, as JSON."),
    VALUE_SCHEMA := _schema("value.schema", "The struct of the value, as JSON."),
    SCHEMA_GENERATION_ENABLED := Setting(
        "schema.generation.enabled", Type.BOOLEAN, "Without `value.schema`, make every field a string.", False
    ),
    SCHEMA_GENERATION_KEY_FIELDS := Setting(
        "schema.generation.key.fields", Type.LIST, "Without `key.schema`, the fields of the key.", ()
    ),
    SCHEMA_GENERATION_KEY_NAME := Setting(
        "schema.generation.key.name", Type.STRING, "The name of a generated key schema.", f"{_MODEL}.Key"
    ),
    SCHEMA_GENERATION_VALUE_NAME := Setting(
        "schema.generation.value.name", Type.STRING, "The name of a generated value schema.", f"{_MODEL}.Value"
    ),
    TIMESTAMP_MODE := _timestamp_mode("FIELD"),
    TIMESTAMP_FIELD := Setting(
        "timestamp.field", Type.STRING, "For the mode `FIELD`, a timestamp of `value.schema`.", ""
    ),
    PARSER_TIMESTAMP_DATE_FORMATS := Setting(
        "parser.timestamp.date.formats",
        Type.LIST,
        "Patterns of `SimpleDateFormat` to try before the usual spellings.",
        (),
        validator=lambda patterns: list(map(SimpleDateFormat, patterns)),
    ),
    PARSER_TIMESTAMP_TIMEZONE := Setting(
        "parser.timestamp.timezone", Type.STRING, "The zone of times without one.", "UTC", validator=zone_of
    ),
    DECIMAL_MARK := Setting[DecimalMark | None](
        CALLER.decimal_mark, Type.STRING, "How to read 1,234; by default detected.", None, choices=(".", ",")
    ),
    DATE_ORDER := Setting[DateOrder | None](
        CALLER.date_order, Type.STRING, "How to read 01/02/2026; by default detected.", None, choices=("dmy", "mdy")
    ),
)
_CSV: Final = group(
    "CSV",
    CSV_FIRST_ROW_AS_HEADER := Setting(
        "csv.first.row.as.header", Type.BOOLEAN, "Whether files have a header.", False, importance="HIGH"
    ),
    CSV_SKIP_LINES := Setting(
        "csv.skip.lines", Type.INT, "Lines to skip; by default the titles above the header.", minimum=0
    ),
    CSV_SEPARATOR_CHAR := Setting(
        "csv.separator.char",
        Type.INT,
        "The separator's code; by default a comma, semicolon, tab or bar is detected.",
        minimum=0,
        maximum=0xFFFF,
        validator=_check_character,
        hint=_CODE,
    ),
    CSV_QUOTE_CHAR := _character("csv.quote.char", "The quote's code; 0 for none.", 34),
    CSV_ESCAPE_CHAR := _character(
        "csv.escape.char", "The escape character's code, such as 92 for a backslash; 0 for none.", 0
    ),
    CSV_RFC_4180_PARSER_ENABLED := Setting(
        "csv.rfc.4180.parser.enabled", Type.BOOLEAN, "If true, there is no escape character.", False
    ),
    CSV_CASE_SENSITIVE_FIELD_NAMES := Setting(
        "csv.case.sensitive.field.names", Type.BOOLEAN, "Whether columns must be named exactly as fields.", False
    ),
    CSV_KEEP_CARRIAGE_RETURN := Setting(
        "csv.keep.carriage.return", Type.BOOLEAN, "Whether CR LF inside a cell is kept, or becomes LF.", False
    ),
    CSV_NULL_FIELD_INDICATOR := Setting(
        "csv.null.field.indicator",
        Type.STRING,
        "Which empty cells are null in optional string fields.",
        "NEITHER",
        choices=("NEITHER", "EMPTY_SEPARATORS", "EMPTY_QUOTES", "BOTH"),
    ),
    Setting("csv.strict.quotes", Type.BOOLEAN, "Text outside quotes is never dropped.", False, choices=("false",)),
    Setting("csv.ignore.quotations", Type.BOOLEAN, "Set `csv.quote.char` to 0 instead.", False, choices=("false",)),
    *ignored("csv.ignore.leading.whitespace", "Spaces after separators are skipped if the first row has them."),
    *ignored("csv.verify.reader", "It tunes the Java implementation."),
)

TEXT_SETTINGS: Final = Definition(*_FILES, *group("Files", _timestamp_mode()))
JSON_SETTINGS: Final = Definition(*_FILES, *_SCHEMAS)
CSV_SETTINGS: Final = Definition(*_FILES, *_SCHEMAS, *_CSV)
