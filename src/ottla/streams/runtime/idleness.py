"""Confirms with the brokers that tasks have no backlog, for operators that close windows on idle input.

The consumer's lag is as of its last fetch. It stays 0 while the cluster is unreachable, or the process is suspended.
"""

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from ottla.client import Consumer, KafkaError
from ottla.streams.runtime.intake import CONFIRMATION_SECONDS, Intake

INTERVAL_SECONDS: Final = CONFIRMATION_SECONDS / 3


async def confirm_end_offsets(running: Mapping[Any, Intake], consumer: Consumer, needed: asyncio.Event) -> None:
    """Look up the end offsets for the ``running`` tasks that need them, from when ``needed`` is set."""
    await needed.wait()
    while True:
        await asyncio.sleep(INTERVAL_SECONDS)
        intakes = [intake for intake in running.values() if intake.task.observes_idleness]
        if inputs := [partition for intake in intakes for partition in intake.inputs]:
            asked_at = time.monotonic()
            # The worker meets the same errors when it fetches. Until then, its tasks are not idle.
            with suppress(OSError, KafkaError):
                ends = await consumer.end_offsets(inputs)
                for intake in intakes:
                    intake.confirm(ends, asked_at)
