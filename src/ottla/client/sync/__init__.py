"""The same clients for programs without an event loop: every method blocks until it is done.

    from ottla.client.sync import Consumer, Producer

    with Producer("localhost:9092") as producer:
        metadata = producer.send("orders", key=b"42", value=b"...")

Each client has a thread of its own, so it may be used from any thread, and in a notebook beside its running loop.
Everything that is not a client (records, errors, settings) is that of ``ottla.client``.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from ottla.client.sync._admin import Admin
    from ottla.client.sync._consumer import Consumer
    from ottla.client.sync._history import EventStore
    from ottla.client.sync._producer import Producer
    from ottla.client.sync._share import ShareConsumer

__all__ = ["Admin", "Consumer", "EventStore", "Producer", "ShareConsumer"]

_MODULES: Final = {
    "Admin": "_admin",
    "Consumer": "_consumer",
    "EventStore": "_history",
    "Producer": "_producer",
    "ShareConsumer": "_share",
}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
