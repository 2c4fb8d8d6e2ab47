"""The APIs of streams groups. These rows are part of ``table``."""

from collections.abc import Mapping

from ottla.broker.parts import Build
from ottla.wire.apis import ApiKey

ROWS: Mapping[ApiKey, tuple[Build, str]] = {}
