"""The order in which a backup reads the ends of topics. Covers: backup/create/stages."""

from types import SimpleNamespace
from typing import Any

from ottla.backup.create.stages import stage_of
from ottla.model.delays import delay_topic


def test_delayed_jobs_are_read_after_their_queue_and_before_their_schemas() -> None:
    plain: Any = SimpleNamespace(is_compacted=False, is_denied=False)
    compacted: Any = SimpleNamespace(is_compacted=True, is_denied=False)
    assert stage_of("jobs", plain) < stage_of(delay_topic("jobs"), plain) < stage_of("_schemas", compacted)
