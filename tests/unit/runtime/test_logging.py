"""The text of log events."""

import logging

import pytest

from ottla.runtime.logging import get_logger


def test_an_error_without_a_text_is_logged_by_its_class(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        get_logger("events").warning("not read", reason=TimeoutError(), cause=OSError("closed"), key="")
    assert caplog.messages == ["not read reason=TimeoutError cause=closed key="]
