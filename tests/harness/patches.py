"""Replaces functions of the standard library for one test.

The brokers and servers of session fixtures run in other threads of the same process, and need the real functions.
"""

import threading
from collections.abc import Callable
from typing import Any

import pytest


def patch_in_thread(monkeypatch: pytest.MonkeyPatch, owner: object, name: str, replacement: Callable[..., Any]) -> None:
    """Like `monkeypatch.setattr` for a function or a method, but only calls from the current thread see it."""
    original = getattr(owner, name)
    thread = threading.get_ident()

    def call(*arguments: Any, **keywords: Any) -> Any:
        return (replacement if threading.get_ident() == thread else original)(*arguments, **keywords)

    monkeypatch.setattr(owner, name, call)
