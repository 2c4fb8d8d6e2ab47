"""Ottla: Apache Kafka, the whole platform, in one ``pip install``."""

from ottla import _compiled_sources

__version__ = "0.5.0"

_compiled_sources.require_current()
