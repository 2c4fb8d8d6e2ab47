from typing import Any, TypeVar

from ottla.wire.codec import Region

_MessageT = TypeVar("_MessageT")

def try_read(
    cls: type[_MessageT], buf: bytes | bytearray | memoryview, version: int, start: int, allow_trailing: bool
) -> _MessageT | None: ...
def try_write(message: Any, version: int, prefix: bytes) -> list[bytes | Region] | None: ...
def try_write_response(message: Any, version: int, correlation_id: int) -> list[bytes | Region] | None: ...
