"""The APIs with which members of share groups fetch and acknowledge records. These rows are part of ``table``."""

from collections.abc import Mapping

from ottla.broker.parts import Build
from ottla.wire.apis import ApiKey

ROWS: Mapping[ApiKey, tuple[Build, str]] = {}
