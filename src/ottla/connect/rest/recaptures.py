"""Asking a connector's task, at whichever worker, to copy a table again."""

import asyncio
from typing import Final

from ottla.connect.rest.herder import Herder
from ottla.connect.tasks.messages import RECAPTURE_PARTITION, Recapture

_RESEND_SECONDS: Final = 5.0
"""A task that restarts or moves loses a request that it has not accepted."""
_POLL_SECONDS: Final = 0.05


async def request_recapture(connect: Herder, name: str, request: Recapture, seconds: float) -> str | None:
    """Send a request until a source or a sink has stored it. Return why it has not."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    resend_time = loop.time()
    while not _is_accepted(connect, name, request):
        if name not in connect.configs.connectors or connect.configs.target(name) != "STARTED":
            return f"the connector {name} is not running"
        for task in connect.configs.tasks(name):
            if (status := connect.status_of(task)).state == "FAILED":
                cause = (status.trace or "").partition("\n")[0]
                return f"the connector {name} has failed: {cause}"
        if loop.time() >= deadline:
            return f"after {seconds:g} s, the connector {name} has not accepted the request: see its status"
        if loop.time() >= resend_time:
            await connect.submit(lambda: connect.configs.recapture(name, request))
            resend_time = loop.time() + _RESEND_SECONDS
        await asyncio.sleep(_POLL_SECONDS)
    return None


def _is_accepted(connect: Herder, name: str, request: Recapture) -> bool:
    committed = {"partition": RECAPTURE_PARTITION, "offset": {"id": request.id}}
    return request.id in connect.configs.resyncs or committed in connect.offsets.every(name)
