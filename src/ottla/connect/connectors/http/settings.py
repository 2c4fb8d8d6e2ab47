"""The settings of Confluent's HTTP sink."""

import re
from typing import Final

from ottla.connect.connectors.http_sinks.transport import Transport
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, group, ignored, rejected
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


def _report_topic(kind: str, suffix: str, content: str) -> list[Setting]:
    topic = f"reporter.{kind}.topic"
    settings = [
        Setting(f"{topic}.name", Type.STRING, f"The topic for {content}; empty for none.", f"${{connector}}-{suffix}"),
        Setting(f"{topic}.partitions", Type.INT, "If it has to be created.", 1, minimum=1),
        Setting(f"{topic}.replication.factor", Type.SHORT, "Capped at the number of brokers.", 3, minimum=-1),
    ]
    for part in ("key", "value"):
        name = f"{topic}.{part}.format"
        settings += [
            Setting(name, Type.STRING, f"The format of its {part}s.", "json", choices=("json", "string")),
            Setting(f"{name}.schemas.enable", Type.BOOLEAN, "Whether JSON has an envelope with the schema.", False),
            Setting(f"{name}.decimal.format", Type.STRING, "Decimals in JSON.", "BASE64", choices=_DECIMAL_FORMATS),
            *ignored(f"{name}.schemas.cache.size", "the cache has a fixed size"),
        ]
    return settings


SETTINGS: Final = Definition(
    *group(
        "Requests",
        Setting(
            "http.api.url",
            Type.STRING,
            "The URL. Its path and query may have `${topic}`, `${key}` and `${FIELD}`, a field of the value.",
            required=True,
            importance="HIGH",
        ),
        Setting("request.method", Type.STRING, "The method.", "POST", choices=("POST", "PUT", "PATCH")),
        Setting("headers", Type.PASSWORD, "Headers for all requests, as `NAME:VALUE`.", ""),
        Setting("header.separator", Type.STRING, "Between those headers.", "|"),
        Setting("request.body.format", Type.STRING, "How values are written.", "string", choices=("string", "json")),
        Setting("json.decimal.format", Type.STRING, "Decimals in JSON.", "BASE64", choices=_DECIMAL_FORMATS),
        Setting("regex.patterns", Type.STRING, "Java regular expressions to replace in each record's text.", ""),
        Setting("regex.replacements", Type.STRING, "One for each pattern, with `$1`, `${key}` and `${topic}`.", ""),
        Setting("regex.separator", Type.STRING, "Between the patterns, and between the replacements.", "~"),
        Setting(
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
        Setting("batch.max.size", Type.INT, "The most records in a request.", 1, minimum=1),
        Setting("batch.key.pattern", Type.STRING, "Only records for which this template is equal share a request.", ""),
        Setting("batch.json.as.array", Type.BOOLEAN, "Whether a JSON body is an array, even of one record.", True),
        Setting("batch.prefix", Type.STRING, "Text before a batch.", ""),
        Setting("batch.suffix", Type.STRING, "Text after a batch.", ""),
        Setting("batch.separator", Type.STRING, "Text between its records.", ",", aliases=("batch.seperator",)),
        *ignored("batch.linger.ms", "a batch has the records that are available"),
    ),
    *group(
        "Errors",
        Setting("retry.on.status.codes", Type.STRING, "Codes and ranges to retry.", "400-", validator=status_codes),
        Setting("max.retries", Type.INT, "The most retries of a request.", 5, minimum=0),
        Setting(
            "retry.backoff.ms", Type.INT, "The wait before a retry, unless `Retry-After` is longer.", 3000, minimum=0
        ),
        Setting(
            "behavior.on.error",
            Type.STRING,
            "For records that the server still refuses after the retries.",
            default="fail",
            choices=("fail", "log", "ignore"),
        ),
    ),
    *group(
        "Authentication",
        Setting("auth.type", Type.STRING, "How to authenticate.", "NONE", choices=("NONE", "BASIC", "OAUTH2")),
        Setting("connection.user", Type.STRING, "The user for `BASIC`.", ""),
        Setting("connection.password", Type.PASSWORD, "That user's password.", ""),
        Setting("oauth2.token.url", Type.STRING, "The token endpoint for the client credentials grant.", ""),
        Setting("oauth2.client.id", Type.STRING, "The client id.", ""),
        Setting("oauth2.client.secret", Type.PASSWORD, "The client secret.", ""),
        Setting(
            "oauth2.client.auth.mode",
            Type.STRING,
            "Whether id and secret are sent in the `Authorization` header or in the form.",
            default="header",
            choices=("header", "url"),
        ),
        Setting("oauth2.client.scope", Type.STRING, "The scope; empty for none.", "any"),
        Setting("oauth2.client.headers", Type.PASSWORD, "Headers for token requests, as `NAME:VALUE`.", ""),
        Setting("oauth2.client.header.separator", Type.STRING, "Between those headers.", "|"),
        Setting("oauth2.token.property", Type.STRING, "The response's field with the token.", "access_token"),
        Setting("oauth2.jwt.enabled", Type.BOOLEAN, "JWT assertions are not supported.", False, choices=("false",)),
        *ignored("oauth2.jwt.*", "it only applies with oauth2.jwt.enabled"),
    ),
    *TRANSPORT.settings(),
    *group(
        "Network",
        Setting("https.host.verifier.enabled", Type.BOOLEAN, "Whether to verify the certificate's host name.", True),
        *ignored("ssl.enabled", "the scheme of http.api.url decides"),
        *(
            Setting(f"connection.disallow.{kind}.ips", Type.BOOLEAN, "Use a firewall.", False, choices=("false",))
            for kind in ("local", "private", "class.e")
        ),
        *rejected("connection.disallow.cidr.ranges, connection.allow.cidr.ranges", "use a firewall or a proxy"),
    ),
    *group(
        "Reporter",
        Setting("reporter.bootstrap.servers", Type.STRING, "The cluster for reports; by default the worker's.", ""),
        Setting("reporter.producer.*", Type.STRING, "Settings of the producer for reports."),
        Setting("reporter.admin.*", Type.STRING, "Settings of the admin client that creates their topics."),
        *_report_topic("result", "success", "the responses to delivered records"),
        *_report_topic("error", "error", "the errors of other records"),
        Setting(
            "report.errors.as",
            Type.STRING,
            "Whether an error's value is a message or the body of the response.",
            default="error_string",
            choices=("error_string", "http_response"),
        ),
    ),
)
