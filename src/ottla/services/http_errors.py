"""The exception with which any part of a service answers a request with an error."""

from collections.abc import Mapping


class HttpError(Exception):
    """An error that the client is told: HTTP status, message, and the API's own code where it has one."""

    def __init__(
        self, status: int, message: str, code: int | None = None, *, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.code = code
        self.headers = headers or {}
