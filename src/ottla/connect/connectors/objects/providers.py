"""The settings that differ between S3, Google Cloud Storage and Azure, and their translation to a ``StoreLocation``."""

import os
from collections.abc import Callable, Iterator
from configparser import RawConfigParser
from datetime import timedelta
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlsplit

from msgspec import Struct

from ottla.connect.api import ConfigError, Remote, Setting, Type, Values
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.own_credentials import own_credential_error
from ottla.runtime.object_store import StoreLocation, check_endpoint
from ottla.settings.setting import group, ignored, rejected

_TIMEOUT_SECONDS: Final = 120
_HTTP_TUNING: Final = "it tunes Java's HTTP client"
_AWS_HOST_PROVIDERS: Final = (
    "DefaultAWSCredentialsProviderChain",
    "DefaultCredentialsProvider",
    "EnvironmentVariableCredentialsProvider",
    "ProfileCredentialsProvider",
    "WebIdentityTokenCredentialsProvider",
    "WebIdentityTokenFileCredentialsProvider",
    "ContainerCredentialsProvider",
    "EC2ContainerCredentialsProviderWrapper",
    "InstanceProfileCredentialsProvider",
)
_AWS_CREDENTIAL_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE")
_AWS_TOKEN_VARIABLES: Final = ("AWS_SESSION_TOKEN", "AWS_TOKEN")


class Provider(Struct, frozen=True, kw_only=True):
    """One cloud's object store."""

    settings: tuple[Setting, ...]
    locate: Callable[[Values, AllowedDirectories], StoreLocation]
    prefix: str
    """Of its settings."""
    bucket: str
    """The name of the setting for the bucket, as are the next ones for theirs."""
    part_size: str
    compression: str
    rewrite_seconds: float = 0.0
    """The least time between two writes to one object."""


def class_among(*names: str) -> Callable[[str], None]:
    """Return the validator of a Java class, whose package does not matter."""

    def validate(name: str) -> None:
        if name.rpartition(".")[2] not in names:
            raise ValueError(f"{name} is not supported; the supported classes are {', '.join(names)}")

    return validate


def _optional_url(url: str) -> None:
    if url:
        check_endpoint(url)


def _proxy_settings(prefix: str) -> tuple[Setting, ...]:
    return (
        Setting(f"{prefix}.proxy.url", Type.STRING, "The URL of an HTTP proxy.", "", validator=_optional_url),
        Setting(f"{prefix}.proxy.user", Type.STRING, "The proxy's user.", "", aliases=(f"{prefix}.proxy.username",)),
        Setting(f"{prefix}.proxy.password", Type.PASSWORD, "The proxy's password.", ""),
    )


def _retry_settings(retries: str, prefix: str, backoff_ms: int) -> tuple[Setting, ...]:
    return (
        Setting(retries, Type.INT, "Retries of a request, before the task reports an outage and waits.", 3, minimum=0),
        Setting(f"{prefix}.retry.backoff.ms", Type.LONG, "The first backoff of these retries.", backoff_ms, minimum=0),
    )


def _client(config: Values, prefix: str) -> dict[str, Any]:
    client: dict[str, Any] = {}
    if url := config[f"{prefix}.proxy.url"]:
        user, password = (quote(config[f"{prefix}.proxy.{part}"], safe="") for part in ("user", "password"))
        # As in the AWS SDK, the connection to the proxy itself is plain HTTP whatever the scheme.
        client["proxy_url"] = "http://" + f"{user}:{password}@" * bool(user) + urlsplit(url).netloc
    return client


def _given(**options: Any) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value}


def _locate_s3(config: Values, directories: AllowedDirectories) -> StoreLocation:
    del directories
    client = _client(config, "s3")
    if acl := config["s3.acl.canned"]:
        client["default_headers"] = {"x-amz-acl": acl}
    customer_key, kms_key = config["s3.sse.customer.key"], config["s3.sse.kms.key.id"]
    options = _given(
        region=config["s3.region"],
        virtual_hosted_style_request=_is_virtual_host(config),
        server_side_encryption="sse-c" if customer_key else "aws:kms" if kms_key else config["s3.ssea.name"],
        sse_customer_key_base64=customer_key,
        sse_kms_key_id=kms_key,
        checksum_algorithm="SHA256" if config["s3.send.digest"] else None,
    )
    return StoreLocation(
        url=f"s3://{config['s3.bucket.name']}",
        endpoint=_s3_endpoint(config),
        options=options | _aws_keys(config),
        client=client,
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config["s3.part.retries"],
        backoff_ms=config["s3.retry.backoff.ms"],
    )


def _is_virtual_host(config: Values) -> bool:
    return bool(config["s3.wan.mode"] or not config["s3.path.style.access.enabled"])


def _s3_endpoint(config: Values) -> str:
    """Return an empty text for the default of ``obstore``."""
    endpoint: str = config["store.url"]
    if config["s3.wan.mode"]:
        endpoint = endpoint or "https://s3-accelerate.amazonaws.com"
    if _is_virtual_host(config):
        endpoint = endpoint.replace("://", f"://{config['s3.bucket.name']}.", 1)
    return endpoint


def s3_needs(config: Values) -> Iterator[Remote | ConfigError]:
    """Yield what a bucket needs, for ``Connector.confine``. Raises ``ConfigError``."""
    if endpoint := _s3_endpoint(config):
        yield Remote.of_url("store.url", endpoint)
    else:
        yield ConfigError("store.url", "a team's connector names its server, such as https://s3.REGION.amazonaws.com")
    if proxy := _client(config, "s3").get("proxy_url"):
        yield Remote.of_url("s3.proxy.url", proxy)
    if not config["aws.access.key.id"]:
        yield own_credential_error("aws.access.key.id")
    # ``obstore`` would send the worker's token along with the connector's keys.
    if not config["aws.session.token"] and any(map(os.environ.get, _AWS_TOKEN_VARIABLES)):
        yield own_credential_error("aws.session.token")


def _aws_keys(config: Values) -> dict[str, Any]:
    """Return the keys of the configuration or of the worker's profile. ``obstore`` finds all other credentials."""
    keys = [config[name] for name in ("aws.access.key.id", "aws.secret.access.key", "aws.session.token")]
    provider = config["s3.credentials.provider.class"].rpartition(".")[2]
    is_default = provider.startswith("Default") and not any(map(os.environ.get, _AWS_CREDENTIAL_VARIABLES))
    if not keys[0] and (is_default or provider.startswith("Profile")):
        profiles, profile = RawConfigParser(strict=False), os.environ.get("AWS_PROFILE", "default")
        profiles.read(os.environ.get("AWS_SHARED_CREDENTIALS_FILE") or Path.home() / ".aws/credentials")
        names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
        keys = [profiles.get(profile, name, fallback="") for name in names]
    return _given(access_key_id=keys[0], secret_access_key=keys[1], session_token=keys[2])


def _locate_gcs(config: Values, directories: AllowedDirectories) -> StoreLocation:
    key = config["gcs.credentials.json"]
    if not key and (path := config["gcs.credentials.path"]):
        with open(directories.open(path, os.O_RDONLY), encoding="utf-8") as file:
            key = file.read()
    return StoreLocation(
        url=f"gs://{config['gcs.bucket.name']}",
        endpoint=config["store.url"],
        options=_given(service_account_key=key),
        client=_client(config, "gcs"),
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config["gcs.part.retries"],
        backoff_ms=config["gcs.retry.backoff.ms"],
    )


def _locate_azure(config: Values, directories: AllowedDirectories) -> StoreLocation:
    del directories
    return StoreLocation(
        url=f"az://{config['azblob.container.name']}",
        endpoint=config["store.url"],
        options=_given(
            account_name=config["azblob.account.name"],
            account_key=config["azblob.account.key"],
            sas_key=config["azblob.sas.token"],
        ),
        client=_client(config, "azblob")
        | {"connect_timeout": timedelta(milliseconds=config["azblob.connection.timeout.ms"])},
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config["azblob.retry.retries"],
        backoff_ms=config["azblob.retry.backoff.ms"],
        backoff_ms_max=config["azblob.retry.max.backoff.ms"],
    )


S3: Final = Provider(
    prefix="s3",
    bucket="s3.bucket.name",
    part_size="s3.part.size",
    compression="s3.compression.type",
    locate=_locate_s3,
    settings=group(
        "Amazon S3",
        Setting("s3.bucket.name", Type.STRING, "The bucket. Optional for a local folder.", "", importance="HIGH"),
        Setting("s3.region", Type.STRING, "The bucket's region.", "us-west-2"),
        Setting("aws.access.key.id", Type.STRING, "Without it, the worker's own credentials are used.", ""),
        Setting("aws.secret.access.key", Type.PASSWORD, "The secret of the access key.", ""),
        Setting("aws.session.token", Type.PASSWORD, "The token of temporary keys.", ""),
        Setting(
            "s3.credentials.provider.class",
            Type.CLASS,
            "An AWS SDK provider for the environment, a profile, a web identity, a container or an instance.",
            "DefaultCredentialsProvider",
            validator=class_among(*_AWS_HOST_PROVIDERS),
        ),
        *rejected("s3.credentials.provider.*", "assuming a role is only supported with the worker's web identity"),
        Setting(
            "s3.path.style.access.enabled",
            Type.BOOLEAN,
            "Whether the bucket is in the path of URLs instead of the host name.",
            True,
            aliases=("s3.path.style.access",),
        ),
        Setting("s3.wan.mode", Type.BOOLEAN, "Whether to use S3 Transfer Acceleration.", False),
        Setting("s3.ssea.name", Type.STRING, "Server-side encryption.", choices=("AES256", "aws:kms", "aws:kms:dsse")),
        Setting("s3.sse.kms.key.id", Type.STRING, "The KMS key for server-side encryption.", ""),
        Setting("s3.sse.customer.key", Type.PASSWORD, "The key for server-side encryption (SSE-C), in base64.", ""),
        Setting(
            "s3.acl.canned",
            Type.STRING,
            "The canned ACL of new objects.",
            choices=(
                *("private", "public-read", "public-read-write", "authenticated-read", "aws-exec-read"),
                *("log-delivery-write", "bucket-owner-read", "bucket-owner-full-control"),
            ),
        ),
        Setting("s3.send.digest", Type.BOOLEAN, "Whether uploads have a SHA-256 checksum for S3 to verify.", False),
        *_proxy_settings("s3"),
        *_retry_settings("s3.part.retries", "s3", 200),
        *ignored(
            "s3.http.send.expect.continue, s3.elastic.buffer.enable, s3.elastic.buffer.init.capacity", _HTTP_TUNING
        ),
    ),
)
GCS: Final = Provider(
    prefix="gcs",
    bucket="gcs.bucket.name",
    part_size="gcs.part.size",
    compression="gcs.compression.type",
    locate=_locate_gcs,
    rewrite_seconds=1.0,
    settings=group(
        "Google Cloud Storage",
        Setting("gcs.bucket.name", Type.STRING, "The bucket. Optional for a local folder.", "", importance="HIGH"),
        Setting("gcs.credentials.path", Type.STRING, "The key file of a service account.", ""),
        Setting(
            "gcs.credentials.json", Type.PASSWORD, "That file's text. Without both, the host's account is used.", ""
        ),
        Setting(
            "gcs.credentials.provider.class",
            Type.CLASS,
            "Only the default providers are supported.",
            validator=class_among("DefaultSinkCredentialsProvider", "GoogleCredentialsProvider"),
        ),
        *_proxy_settings("gcs"),
        *_retry_settings("gcs.part.retries", "gcs", 200),
        *ignored("gcs.parts.prefix", "the parts of an upload are not objects"),
    ),
)
AZURE: Final = Provider(
    prefix="azblob",
    bucket="azblob.container.name",
    part_size="azblob.block.size",
    compression="az.compression.type",
    locate=_locate_azure,
    settings=group(
        "Azure Blob Storage",
        Setting("azblob.account.name", Type.STRING, "The storage account.", "", importance="HIGH"),
        Setting("azblob.account.key", Type.PASSWORD, "Without it or a token, the host's identity is used.", ""),
        Setting("azblob.sas.token", Type.PASSWORD, "A shared access signature.", ""),
        Setting("azblob.container.name", Type.STRING, "The container.", "default", importance="HIGH"),
        Setting("azblob.connection.timeout.ms", Type.LONG, "The timeout for connecting.", 30_000, minimum=1),
        *_proxy_settings("azblob"),
        *_retry_settings("azblob.retry.retries", "azblob", 4000),
        Setting("azblob.retry.max.backoff.ms", Type.LONG, "The longest backoff of these retries.", 120_000, minimum=1),
        *rejected("credentials.provider.class", "use an account key, a SAS token or the host's identity"),
        *ignored(
            "azblob.retry.type, azblob.retry.secondary.host, azblob.write.timeout.ms, connect.azblob.useragent",
            _HTTP_TUNING,
        ),
    ),
)
