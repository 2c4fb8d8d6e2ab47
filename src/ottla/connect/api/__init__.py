"""The public API for writing connectors, transforms, predicates, converters and config providers.

See docs/connect/writing-connectors.md. ``ottla.connect.testing`` runs them without a broker.
"""

from ottla.client import TopicPartition
from ottla.connect.api.connector import Connector, SinkConnector, SinkTask, SourceConnector, SourceTask
from ottla.connect.api.context import SinkContext, SourceContext, TaskContext
from ottla.connect.api.drivers import Driver
from ottla.connect.api.errors import BadRecordError, ConfigError, PermanentError, RetriableError
from ottla.connect.api.findings import Finding
from ottla.connect.api.functions import predicate, transform
from ottla.connect.api.records import Header, Record, SinkRecord, SourceOffset, SourcePartition, SourceRecord
from ottla.connect.api.remotes import Remote
from ottla.connect.api.stages import Converter, Predicate, Transform
from ottla.formats.types.model import DataType, Default, Field, array_of, map_of, struct_of
from ottla.runtime.config_sources.providers import ConfigProvider
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Type, family

__all__ = [
    "BadRecordError",
    "ConfigError",
    "ConfigProvider",
    "Connector",
    "Converter",
    "DataType",
    "Default",
    "Definition",
    "Driver",
    "Field",
    "Finding",
    "Header",
    "PermanentError",
    "Predicate",
    "Record",
    "Remote",
    "RetriableError",
    "Setting",
    "SinkConnector",
    "SinkContext",
    "SinkRecord",
    "SinkTask",
    "SourceConnector",
    "SourceContext",
    "SourceOffset",
    "SourcePartition",
    "SourceRecord",
    "SourceTask",
    "TaskContext",
    "TopicPartition",
    "Transform",
    "Type",
    "Values",
    "array_of",
    "family",
    "map_of",
    "predicate",
    "struct_of",
    "transform",
]
