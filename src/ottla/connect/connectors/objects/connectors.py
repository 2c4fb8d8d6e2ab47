"""The connectors: one sink and one source, each with the settings of three providers."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, ClassVar, Final
from urllib.parse import unquote, urlsplit

from ottla.connect.api import (
    ConfigError,
    Driver,
    Remote,
    SinkConnector,
    SinkContext,
    SinkTask,
    SourceConnector,
    SourceContext,
    SourceTask,
    TaskContext,
    Values,
)
from ottla.connect.api.connector import ErasureUse, KeyUse
from ottla.connect.connectors.objects.providers import (
    AWS_ACCESS_KEY_ID,
    AWS_SECRET_ACCESS_KEY,
    AZBLOB_ACCOUNT_NAME,
    AZURE,
    GCS,
    GCS_CREDENTIALS_PATH,
    S3,
    Provider,
    s3_needs,
)
from ottla.connect.connectors.objects.settings import (
    DIRECTORY_DELIM,
    FOLDER_SCHEME,
    FORMAT_CLASS,
    STORE_URL,
    TOPICS_DIR,
    check_path,
    format_of,
    given,
)
from ottla.connect.connectors.objects.sink.partitioners import Partitioner
from ottla.connect.connectors.objects.sink.settings import (
    BEHAVIOR_ON_NULL_VALUES,
    ENABLE_CONDITIONAL_WRITES,
    HEADERS_FORMAT_CLASS,
    KEYS_FORMAT_CLASS,
    STORE_KAFKA_KEYS,
    sink_errors,
    sink_settings,
)
from ottla.connect.connectors.objects.sink.task import ObjectSinkTask
from ottla.connect.connectors.objects.source.settings import source_errors, source_settings
from ottla.connect.connectors.objects.source.task import ObjectSourceTask
from ottla.runtime.buckets.bucket import Bucket
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.buckets.directory import DirectoryBucket

_OBSTORE: Final = Driver("obstore", "ottla[objectstore]")
_PYARROW: Final = Driver("pyarrow", "ottla[arrow]")
_FORMAT_SETTINGS: Final = (FORMAT_CLASS, KEYS_FORMAT_CLASS, HEADERS_FORMAT_CLASS)


class _ObjectConnector:
    provider: ClassVar[Provider]

    def check(self, config: Values) -> Iterator[ConfigError]:
        if self._folder(config) is None:
            yield from _OBSTORE.errors()
            if not config[self.provider.bucket]:
                yield ConfigError(self.provider.bucket.name, "this setting is missing")
            if self.provider is AZURE and not config[AZBLOB_ACCOUNT_NAME]:
                yield ConfigError("azblob.account.name", "this setting is missing")
        if bucket := config[self.provider.bucket]:
            try:
                check_path(bucket)
            except ValueError as error:
                yield ConfigError(self.provider.bucket.name, str(error))
        if self.provider is S3 and bool(config[AWS_ACCESS_KEY_ID]) != bool(config[AWS_SECRET_ACCESS_KEY]):
            yield ConfigError("aws.access.key.id", "set both aws.access.key.id and aws.secret.access.key, or neither")
        for key in _FORMAT_SETTINGS:
            if key in config and format_of(config[key]) == "ParquetFormat":
                yield from _PYARROW.errors(key.name)

    def confine(self, config: Values) -> Iterable[Remote | ConfigError] | None:
        if self._folder(config) is not None:
            if given(config, DIRECTORY_DELIM, "/") == "/":
                return []
            # `topics.dir` would be a prefix of names, and a listing would search all of the folder.
            return [ConfigError("directory.delim", "a team's connector can use only / in a local folder")]
        # The clients of the other clouds prefer some credentials in the environment to those of the configuration.
        return s3_needs(config) if self.provider is S3 else None

    def files(self, config: Values) -> Iterator[tuple[str, str]]:
        if (folder := self._folder(config)) is not None:
            yield "store.url", str(folder / config[TOPICS_DIR].strip("/ ") / "*")
        if self.provider is GCS and config[GCS_CREDENTIALS_PATH]:
            yield "gcs.credentials.path", config[GCS_CREDENTIALS_PATH]

    def _folder(self, config: Values) -> Path | None:
        if not config[STORE_URL].startswith(FOLDER_SCHEME):
            return None
        bucket = given(config, self.provider.bucket, "")
        return Path(unquote(urlsplit(config[STORE_URL]).path), bucket)

    def _bucket(self, config: Values, context: TaskContext, **uploads: Any) -> Bucket:
        if (folder := self._folder(config)) is not None:
            return DirectoryBucket(folder.as_uri(), folder, is_shared=True, allowed=context.directories)
        return CloudBucket(self.provider.locate(config, context.directories), **uploads)


class _ObjectSinkConnector(_ObjectConnector, SinkConnector):
    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from super().check(config)
        try:
            Partitioner(config)
        except ConfigError as error:
            yield error
        yield from sink_errors(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        return "used" if config[STORE_KAFKA_KEYS] else "ignored"

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        return "stores" if config[BEHAVIOR_ON_NULL_VALUES] == "write" else "none"

    def open(self, config: Values, context: SinkContext) -> SinkTask:
        part_bytes, conditional_writes = config[self.provider.part_size], config[ENABLE_CONDITIONAL_WRITES]
        bucket = self._bucket(config, context, part_bytes=part_bytes, conditional_writes=conditional_writes)
        return ObjectSinkTask(config, context, self.provider, bucket)


class S3SinkConnector(_ObjectSinkConnector):
    """Writes topics to Amazon S3, a compatible server or a local folder, exactly once."""

    provider = S3
    settings = sink_settings(S3)


class GcsSinkConnector(_ObjectSinkConnector):
    """Writes topics to Google Cloud Storage, exactly once."""

    provider = GCS
    settings = sink_settings(GCS)


class AzureBlobStorageSinkConnector(_ObjectSinkConnector):
    """Writes topics to Azure Blob Storage, exactly once."""

    provider = AZURE
    settings = sink_settings(AZURE)


class _ObjectSourceConnector(_ObjectConnector, SourceConnector):
    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from super().check(config)
        yield from source_errors(config)

    def open(self, config: Values, context: SourceContext) -> SourceTask:
        return ObjectSourceTask(config, context, self.provider, self._bucket(config, context))


class S3SourceConnector(_ObjectSourceConnector):
    """Restores topics or loads files from Amazon S3, a compatible server or a local folder."""

    provider = S3
    settings = source_settings(S3)


class GcsSourceConnector(_ObjectSourceConnector):
    """Restores topics or loads files from Google Cloud Storage."""

    provider = GCS
    settings = source_settings(GCS)


class AzureBlobStorageSourceConnector(_ObjectSourceConnector):
    """Restores topics or loads files from Azure Blob Storage."""

    provider = AZURE
    settings = source_settings(AZURE)
