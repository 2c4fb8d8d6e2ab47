"""The settings that differ between S3, Google Cloud Storage and Azure, and their translation to a ``StoreLocation``."""

import os
from collections.abc import Callable, Iterator
from configparser import RawConfigParser
from datetime import timedelta
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlsplit

from msgspec import Struct

from ottla.connect.api import ConfigError, Remote, Setting, Type, Values
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.objects.settings import STORE_URL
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
    bucket: Setting[str]
    part_size: Setting[int]
    compression: Setting[str]
    poll_interval: Setting[int]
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


class _Proxy(NamedTuple):
    url: Setting[str]
    user: Setting[str]
    password: Setting[str]


def _proxy(prefix: str) -> _Proxy:
    return _Proxy(
        Setting(f"{prefix}.proxy.url", Type.STRING, "The URL of an HTTP proxy.", "", validator=_optional_url),
        Setting(f"{prefix}.proxy.user", Type.STRING, "The proxy's user.", "", aliases=(f"{prefix}.proxy.username",)),
        Setting(f"{prefix}.proxy.password", Type.PASSWORD, "The proxy's password.", ""),
    )


def _retries(name: str) -> Setting[int]:
    return Setting(name, Type.INT, "Retries of a request, before the task reports an outage and waits.", 3, minimum=0)


def _backoff(name: str, default: int) -> Setting[int]:
    return Setting(name, Type.LONG, "The first backoff of these retries.", default, minimum=0)


def _part_size(name: str) -> Setting[int]:
    return Setting(name, Type.INT, "Larger objects are uploaded in parts.", 25 << 20, minimum=5 << 20)


def _compression(name: str) -> Setting[str]:
    return Setting(name, Type.STRING, "Of JSON, CSV, text and bytes.", "none", choices=("none", "gzip"))


def _poll_interval(name: str) -> Setting[int]:
    return Setting(name, Type.LONG, "How often to look for objects.", 60_000, minimum=0)


def _client(config: Values, proxy: _Proxy) -> dict[str, Any]:
    client: dict[str, Any] = {}
    if url := config[proxy.url]:
        user = quote(config[proxy.user], safe="")
        password = quote(config[proxy.password], safe="")
        # As in the AWS SDK, the connection to the proxy itself is plain HTTP whatever the scheme.
        client["proxy_url"] = "http://" + f"{user}:{password}@" * bool(user) + urlsplit(url).netloc
    return client


def _given(**options: Any) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value}


def _locate_s3(config: Values, directories: AllowedDirectories) -> StoreLocation:
    del directories
    client = _client(config, _S3_PROXY)
    if acl := config[S3_ACL_CANNED]:
        client["default_headers"] = {"x-amz-acl": acl}
    customer_key, kms_key = config[S3_SSE_CUSTOMER_KEY], config[S3_SSE_KMS_KEY_ID]
    options = _given(
        region=config[S3_REGION],
        virtual_hosted_style_request=_is_virtual_host(config),
        server_side_encryption="sse-c" if customer_key else "aws:kms" if kms_key else config[S3_SSEA_NAME],
        sse_customer_key_base64=customer_key,
        sse_kms_key_id=kms_key,
        checksum_algorithm="SHA256" if config[S3_SEND_DIGEST] else None,
    )
    return StoreLocation(
        url=f"s3://{config[S3_BUCKET_NAME]}",
        endpoint=_s3_endpoint(config),
        options=options | _aws_keys(config),
        client=client,
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config[S3_PART_RETRIES],
        backoff_ms=config[S3_RETRY_BACKOFF_MS],
    )


def _is_virtual_host(config: Values) -> bool:
    return bool(config[S3_WAN_MODE] or not config[S3_PATH_STYLE_ACCESS_ENABLED])


def _s3_endpoint(config: Values) -> str:
    """Return an empty text for the default of ``obstore``."""
    endpoint = config[STORE_URL]
    if config[S3_WAN_MODE]:
        endpoint = endpoint or "https://s3-accelerate.amazonaws.com"
    if _is_virtual_host(config):
        endpoint = endpoint.replace("://", f"://{config[S3_BUCKET_NAME]}.", 1)
    return endpoint


def s3_needs(config: Values) -> Iterator[Remote | ConfigError]:
    """Yield what a bucket needs, for ``Connector.confine``. Raises ``ConfigError``."""
    if endpoint := _s3_endpoint(config):
        yield Remote.of_url("store.url", endpoint)
    else:
        yield ConfigError("store.url", "a team's connector names its server, such as https://s3.REGION.amazonaws.com")
    if proxy := _client(config, _S3_PROXY).get("proxy_url"):
        yield Remote.of_url("s3.proxy.url", proxy)
    if not config[AWS_ACCESS_KEY_ID]:
        yield own_credential_error("aws.access.key.id")
    # ``obstore`` would send the worker's token along with the connector's keys.
    if not config[AWS_SESSION_TOKEN] and any(map(os.environ.get, _AWS_TOKEN_VARIABLES)):
        yield own_credential_error("aws.session.token")


def _aws_keys(config: Values) -> dict[str, Any]:
    """Return the keys of the configuration or of the worker's profile. ``obstore`` finds all other credentials."""
    keys = [config[AWS_ACCESS_KEY_ID], config[AWS_SECRET_ACCESS_KEY], config[AWS_SESSION_TOKEN]]
    provider = config[S3_CREDENTIALS_PROVIDER_CLASS].rpartition(".")[2]
    is_default = provider.startswith("Default") and not any(map(os.environ.get, _AWS_CREDENTIAL_VARIABLES))
    if not keys[0] and (is_default or provider.startswith("Profile")):
        profiles, profile = RawConfigParser(strict=False), os.environ.get("AWS_PROFILE", "default")
        profiles.read(os.environ.get("AWS_SHARED_CREDENTIALS_FILE") or Path.home() / ".aws/credentials")
        names = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
        keys = [profiles.get(profile, name, fallback="") for name in names]
    return _given(access_key_id=keys[0], secret_access_key=keys[1], session_token=keys[2])


def _locate_gcs(config: Values, directories: AllowedDirectories) -> StoreLocation:
    key = config[GCS_CREDENTIALS_JSON]
    if not key and (path := config[GCS_CREDENTIALS_PATH]):
        with open(directories.open(path, os.O_RDONLY), encoding="utf-8") as file:
            key = file.read()
    return StoreLocation(
        url=f"gs://{config[GCS_BUCKET_NAME]}",
        endpoint=config[STORE_URL],
        options=_given(service_account_key=key),
        client=_client(config, _GCS_PROXY),
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config[GCS_PART_RETRIES],
        backoff_ms=config[GCS_RETRY_BACKOFF_MS],
    )


def _locate_azure(config: Values, directories: AllowedDirectories) -> StoreLocation:
    del directories
    return StoreLocation(
        url=f"az://{config[AZBLOB_CONTAINER_NAME]}",
        endpoint=config[STORE_URL],
        options=_given(
            account_name=config[AZBLOB_ACCOUNT_NAME],
            account_key=config[AZBLOB_ACCOUNT_KEY],
            sas_key=config[AZBLOB_SAS_TOKEN],
        ),
        client=_client(config, _AZBLOB_PROXY)
        | {"connect_timeout": timedelta(milliseconds=config[AZBLOB_CONNECTION_TIMEOUT_MS])},
        timeout_seconds=_TIMEOUT_SECONDS,
        retries=config[AZBLOB_RETRY_RETRIES],
        backoff_ms=config[AZBLOB_RETRY_BACKOFF_MS],
        backoff_ms_max=config[AZBLOB_RETRY_MAX_BACKOFF_MS],
    )


S3: Final = Provider(
    locate=_locate_s3,
    settings=group(
        "Amazon S3",
        S3_BUCKET_NAME := Setting(
            "s3.bucket.name", Type.STRING, "The bucket. Optional for a local folder.", "", importance="HIGH"
        ),
        S3_REGION := Setting("s3.region", Type.STRING, "The bucket's region.", "us-west-2"),
        AWS_ACCESS_KEY_ID := Setting(
            "aws.access.key.id", Type.STRING, "Without it, the worker's own credentials are used.", ""
        ),
        AWS_SECRET_ACCESS_KEY := Setting("aws.secret.access.key", Type.PASSWORD, "The secret of the access key.", ""),
        AWS_SESSION_TOKEN := Setting("aws.session.token", Type.PASSWORD, "The token of temporary keys.", ""),
        S3_CREDENTIALS_PROVIDER_CLASS := Setting(
            "s3.credentials.provider.class",
            Type.CLASS,
            "An AWS SDK provider for the environment, a profile, a web identity, a container or an instance.",
            "DefaultCredentialsProvider",
            validator=class_among(*_AWS_HOST_PROVIDERS),
        ),
        *rejected("s3.credentials.provider.*", "assuming a role is only supported with the worker's web identity"),
        S3_PATH_STYLE_ACCESS_ENABLED := Setting(
            "s3.path.style.access.enabled",
            Type.BOOLEAN,
            "Whether the bucket is in the path of URLs instead of the host name.",
            True,
            aliases=("s3.path.style.access",),
        ),
        S3_WAN_MODE := Setting("s3.wan.mode", Type.BOOLEAN, "Whether to use S3 Transfer Acceleration.", False),
        S3_SSEA_NAME := Setting(
            "s3.ssea.name", Type.STRING, "Server-side encryption.", choices=("AES256", "aws:kms", "aws:kms:dsse")
        ),
        S3_SSE_KMS_KEY_ID := Setting("s3.sse.kms.key.id", Type.STRING, "The KMS key for server-side encryption.", ""),
        S3_SSE_CUSTOMER_KEY := Setting(
            "s3.sse.customer.key", Type.PASSWORD, "The key for server-side encryption (SSE-C), in base64.", ""
        ),
        S3_ACL_CANNED := Setting(
            "s3.acl.canned",
            Type.STRING,
            "The canned ACL of new objects.",
            choices=(
                *("private", "public-read", "public-read-write", "authenticated-read", "aws-exec-read"),
                *("log-delivery-write", "bucket-owner-read", "bucket-owner-full-control"),
            ),
        ),
        S3_SEND_DIGEST := Setting(
            "s3.send.digest", Type.BOOLEAN, "Whether uploads have a SHA-256 checksum for S3 to verify.", False
        ),
        *(_S3_PROXY := _proxy("s3")),
        S3_PART_RETRIES := _retries("s3.part.retries"),
        S3_RETRY_BACKOFF_MS := _backoff("s3.retry.backoff.ms", 200),
        *ignored(
            "s3.http.send.expect.continue, s3.elastic.buffer.enable, s3.elastic.buffer.init.capacity", _HTTP_TUNING
        ),
    ),
    bucket=S3_BUCKET_NAME,
    part_size=_part_size("s3.part.size"),
    compression=_compression("s3.compression.type"),
    poll_interval=_poll_interval("s3.poll.interval.ms"),
)
GCS: Final = Provider(
    locate=_locate_gcs,
    rewrite_seconds=1.0,
    settings=group(
        "Google Cloud Storage",
        GCS_BUCKET_NAME := Setting(
            "gcs.bucket.name", Type.STRING, "The bucket. Optional for a local folder.", "", importance="HIGH"
        ),
        GCS_CREDENTIALS_PATH := Setting("gcs.credentials.path", Type.STRING, "The key file of a service account.", ""),
        GCS_CREDENTIALS_JSON := Setting(
            "gcs.credentials.json", Type.PASSWORD, "That file's text. Without both, the host's account is used.", ""
        ),
        Setting(
            "gcs.credentials.provider.class",
            Type.CLASS,
            "Only the default providers are supported.",
            validator=class_among("DefaultSinkCredentialsProvider", "GoogleCredentialsProvider"),
        ),
        *(_GCS_PROXY := _proxy("gcs")),
        GCS_PART_RETRIES := _retries("gcs.part.retries"),
        GCS_RETRY_BACKOFF_MS := _backoff("gcs.retry.backoff.ms", 200),
        *ignored("gcs.parts.prefix", "the parts of an upload are not objects"),
    ),
    bucket=GCS_BUCKET_NAME,
    part_size=_part_size("gcs.part.size"),
    compression=_compression("gcs.compression.type"),
    poll_interval=_poll_interval("gcs.poll.interval.ms"),
)
AZURE: Final = Provider(
    locate=_locate_azure,
    settings=group(
        "Azure Blob Storage",
        AZBLOB_ACCOUNT_NAME := Setting(
            "azblob.account.name", Type.STRING, "The storage account.", "", importance="HIGH"
        ),
        AZBLOB_ACCOUNT_KEY := Setting(
            "azblob.account.key", Type.PASSWORD, "Without it or a token, the host's identity is used.", ""
        ),
        AZBLOB_SAS_TOKEN := Setting("azblob.sas.token", Type.PASSWORD, "A shared access signature.", ""),
        AZBLOB_CONTAINER_NAME := Setting(
            "azblob.container.name", Type.STRING, "The container.", "default", importance="HIGH"
        ),
        AZBLOB_CONNECTION_TIMEOUT_MS := Setting(
            "azblob.connection.timeout.ms", Type.LONG, "The timeout for connecting.", 30_000, minimum=1
        ),
        *(_AZBLOB_PROXY := _proxy("azblob")),
        AZBLOB_RETRY_RETRIES := _retries("azblob.retry.retries"),
        AZBLOB_RETRY_BACKOFF_MS := _backoff("azblob.retry.backoff.ms", 4000),
        AZBLOB_RETRY_MAX_BACKOFF_MS := Setting(
            "azblob.retry.max.backoff.ms", Type.LONG, "The longest backoff of these retries.", 120_000, minimum=1
        ),
        *rejected("credentials.provider.class", "use an account key, a SAS token or the host's identity"),
        *ignored(
            "azblob.retry.type, azblob.retry.secondary.host, azblob.write.timeout.ms, connect.azblob.useragent",
            _HTTP_TUNING,
        ),
    ),
    bucket=AZBLOB_CONTAINER_NAME,
    part_size=_part_size("azblob.block.size"),
    compression=_compression("az.compression.type"),
    poll_interval=_poll_interval("azblob.poll.interval.ms"),
)
