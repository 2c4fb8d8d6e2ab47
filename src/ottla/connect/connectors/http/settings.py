"""The settings of Confluent's HTTP sink."""

import re
from collections.abc import Iterator
from itertools import chain
from typing import Final

from ottla.connect.connectors.http_sinks.transport import Transport
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, family, group, ignored, rejected
from ottla.settings.values import parse_list

TRANSPORT: Final = Transport(
    tls_prefix="https.",
    proxy_prefix="http.proxy.",
    connect_timeout="http.connect.timeout.ms",
    read_timeout="http.request.timeout.ms",
)
_HEADER: Final = re.compile(r"\s*([-!#$%&'*+.^_`|~0-9A-Za-z]+)\s*:[ \t]*([\t -~]*?)\s*")
_DECIMAL_FORMATS: Final = ("BASE64", "NUMERIC")


def status_codes(text: str) -> frozenset[int]:
    """Parse a list such as ``404,408,500-``. Raises ``ValueError``."""
    codes: set[int] = set()
    for part in parse_list(text):
        match = re.fullmatch(r"([1-5]\d\d)(\s*-\s*([1-9]\d\d)?)?", part)
        found = match and range(int(match[1]), int(match[3] or (999 if match[2] else match[1])) + 1)
        if not found:
            raise ValueError(f"{part!r} is not a status code or a range such as 500-503 or 500-")
        codes.update(found)
    return frozenset(codes)


def parse_headers(text: str, separator: str) -> dict[str, str]:
    """Parse ``NAME:VALUE`` pairs; the names are returned in title case. Raises ``ValueError``, without the values."""
    headers: dict[str, str] = {}
    for number, part in enumerate(filter(str.strip, text.split(separator or None)), 1):
        if (match := _HEADER.fullmatch(part)) is None:
            raise ValueError(f"header {number} is not NAME:VALUE in one line of ASCII text")
        name = match[1].title()
        headers[name] = f"{headers[name]}, {match[2]}" if name in headers else match[2]
    return headers


class ReportFormat:
    """The settings for the keys or the values of a topic of reports."""

    def __init__(self, topic: str, part: str) -> None:
        name = f"{topic}.{part}.format"
        self.format = Setting(name, Type.STRING, f"The format of its {part}s.", "json", choices=("json", "string"))
        self.schemas = Setting(
            f"{name}.schemas.enable", Type.BOOLEAN, "Whether JSON has an envelope with the schema.", False
        )
        self.decimals = Setting(
            f"{name}.decimal.format", Type.STRING, "Decimals in JSON.", "BASE64", choices=_DECIMAL_FORMATS
        )

    def __iter__(self) -> Iterator[Setting]:
        yield from (self.format, self.schemas, self.decimals)
        yield from ignored(f"{self.format}.schemas.cache.size", "the cache has a fixed size")


class ReportTopic:
    """The settings of a topic of reports."""

    def __init__(self, kind: str, suffix: str, content: str) -> None:
        topic = f"reporter.{kind}.topic"
        self.name = Setting(
            f"{topic}.name", Type.STRING, f"The topic for {content}; empty for none.", f"${{connector}}-{suffix}"
        )
        self.partitions = Setting(f"{topic}.partitions", Type.INT, "If it has to be created.", 1, minimum=1)
        self.replicas = Setting(
            f"{topic}.replication.factor", Type.SHORT, "Capped at the number of brokers.", 3, minimum=-1
        )
        self.parts = {part: ReportFormat(topic, part) for part in ("key", "value")}

    def __iter__(self) -> Iterator[Setting]:
        return chain((self.name, self.partitions, self.replicas), *self.parts.values())


SETTINGS: Final = Definition(
    *group(
        "Requests",
        HTTP_API_URL := Setting(
            "http.api.url",
            Type.STRING,
            "The URL. Its path and query may have `${topic}`, `${key}` and `${FIELD}`, a field of the value.",
            required=True,
            importance="HIGH",
        ),
        REQUEST_METHOD := Setting(
            "request.method", Type.STRING, "The method.", "POST", choices=("POST", "PUT", "PATCH")
        ),
        HEADERS := Setting("headers", Type.PASSWORD, "Headers for all requests, as `NAME:VALUE`.", ""),
        HEADER_SEPARATOR := Setting("header.separator", Type.STRING, "Between those headers.", "|"),
        REQUEST_BODY_FORMAT := Setting(
            "request.body.format", Type.STRING, "How values are written.", "string", choices=("string", "json")
        ),
        JSON_DECIMAL_FORMAT := Setting(
            "json.decimal.format", Type.STRING, "Decimals in JSON.", "BASE64", choices=_DECIMAL_FORMATS
        ),
        REGEX_PATTERNS := Setting(
            "regex.patterns", Type.STRING, "Java regular expressions to replace in each record's text.", ""
        ),
        REGEX_REPLACEMENTS := Setting(
            "regex.replacements", Type.STRING, "One for each pattern, with `$1`, `${key}` and `${topic}`.", ""
        ),
        REGEX_SEPARATOR := Setting(
            "regex.separator", Type.STRING, "Between the patterns, and between the replacements.", "~"
        ),
        BEHAVIOR_ON_NULL_VALUES := Setting(
            "behavior.on.null.values",
            Type.STRING,
            "What a tombstone does. `delete` sends a DELETE request; with `fail` it is an error.",
            default="ignore",
            choices=("ignore", "log", "delete", "fail"),
        ),
        *ignored("deletes.send.in.order", "deletes are always sent in order"),
        Setting("csfle.enabled", Type.BOOLEAN, "Field-level encryption is not supported.", False, choices=("false",)),
    ),
    *group(
        "Batches",
        BATCH_MAX_SIZE := Setting("batch.max.size", Type.INT, "The most records in a request.", 1, minimum=1),
        BATCH_KEY_PATTERN := Setting(
            "batch.key.pattern", Type.STRING, "Only records for which this template is equal share a request.", ""
        ),
        BATCH_JSON_AS_ARRAY := Setting(
            "batch.json.as.array", Type.BOOLEAN, "Whether a JSON body is an array, even of one record.", True
        ),
        BATCH_PREFIX := Setting("batch.prefix", Type.STRING, "Text before a batch.", ""),
        BATCH_SUFFIX := Setting("batch.suffix", Type.STRING, "Text after a batch.", ""),
        BATCH_SEPARATOR := Setting(
            "batch.separator", Type.STRING, "Text between its records.", ",", aliases=("batch.seperator",)
        ),
        *ignored("batch.linger.ms", "a batch has the records that are available"),
    ),
    *group(
        "Errors",
        RETRY_ON_STATUS_CODES := Setting(
            "retry.on.status.codes", Type.STRING, "Codes and ranges to retry.", "400-", validator=status_codes
        ),
        MAX_RETRIES := Setting("max.retries", Type.INT, "The most retries of a request.", 5, minimum=0),
        RETRY_BACKOFF_MS := Setting(
            "retry.backoff.ms", Type.INT, "The wait before a retry, unless `Retry-After` is longer.", 3000, minimum=0
        ),
        BEHAVIOR_ON_ERROR := Setting(
            "behavior.on.error",
            Type.STRING,
            "For records that the server still refuses after the retries.",
            default="fail",
            choices=("fail", "log", "ignore"),
        ),
    ),
    *group(
        "Authentication",
        AUTH_TYPE := Setting(
            "auth.type", Type.STRING, "How to authenticate.", "NONE", choices=("NONE", "BASIC", "OAUTH2")
        ),
        CONNECTION_USER := Setting("connection.user", Type.STRING, "The user for `BASIC`.", ""),
        CONNECTION_PASSWORD := Setting("connection.password", Type.PASSWORD, "That user's password.", ""),
        OAUTH2_TOKEN_URL := Setting(
            "oauth2.token.url", Type.STRING, "The token endpoint for the client credentials grant.", ""
        ),
        OAUTH2_CLIENT_ID := Setting("oauth2.client.id", Type.STRING, "The client id.", ""),
        OAUTH2_CLIENT_SECRET := Setting("oauth2.client.secret", Type.PASSWORD, "The client secret.", ""),
        OAUTH2_CLIENT_AUTH_MODE := Setting(
            "oauth2.client.auth.mode",
            Type.STRING,
            "Whether id and secret are sent in the `Authorization` header or in the form.",
            default="header",
            choices=("header", "url"),
        ),
        OAUTH2_CLIENT_SCOPE := Setting("oauth2.client.scope", Type.STRING, "The scope; empty for none.", "any"),
        OAUTH2_CLIENT_HEADERS := Setting(
            "oauth2.client.headers", Type.PASSWORD, "Headers for token requests, as `NAME:VALUE`.", ""
        ),
        OAUTH2_CLIENT_HEADER_SEPARATOR := Setting(
            "oauth2.client.header.separator", Type.STRING, "Between those headers.", "|"
        ),
        OAUTH2_TOKEN_PROPERTY := Setting(
            "oauth2.token.property", Type.STRING, "The response's field with the token.", "access_token"
        ),
        Setting("oauth2.jwt.enabled", Type.BOOLEAN, "JWT assertions are not supported.", False, choices=("false",)),
        *ignored("oauth2.jwt.*", "it only applies with oauth2.jwt.enabled"),
    ),
    *TRANSPORT.settings(),
    *group(
        "Network",
        HTTPS_HOST_VERIFIER_ENABLED := Setting(
            "https.host.verifier.enabled", Type.BOOLEAN, "Whether to verify the certificate's host name.", True
        ),
        *ignored("ssl.enabled", "the scheme of http.api.url decides"),
        *(
            Setting(f"connection.disallow.{kind}.ips", Type.BOOLEAN, "Use a firewall.", False, choices=("false",))
            for kind in ("local", "private", "class.e")
        ),
        *rejected("connection.disallow.cidr.ranges, connection.allow.cidr.ranges", "use a firewall or a proxy"),
    ),
    *group(
        "Reporter",
        REPORTER_BOOTSTRAP_SERVERS := Setting(
            "reporter.bootstrap.servers", Type.STRING, "The cluster for reports; by default the worker's.", ""
        ),
        REPORTER_PRODUCER_FAMILY := family("reporter.producer.*", "Settings of the producer for reports."),
        REPORTER_ADMIN_FAMILY := family("reporter.admin.*", "Settings of the admin client that creates their topics."),
        *(RESULT_TOPIC := ReportTopic("result", "success", "the responses to delivered records")),
        *(ERROR_TOPIC := ReportTopic("error", "error", "the errors of other records")),
        REPORT_ERRORS_AS := Setting(
            "report.errors.as",
            Type.STRING,
            "Whether an error's value is a message or the body of the response.",
            default="error_string",
            choices=("error_string", "http_response"),
        ),
    ),
)
