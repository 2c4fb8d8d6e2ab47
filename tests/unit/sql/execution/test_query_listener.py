"""Persistent queries yield to pull queries. Covers: sql/execution/query_listener."""

from __future__ import annotations

from math import inf
from unittest.mock import Mock, patch

import pytest

from ottla.sql.execution.query_listener import SHORT_STEP_SECONDS, QueryListener
from ottla.sql.formats.schemas import Schemas


def test_all_queries_of_a_process_take_short_steps_after_a_pull_query(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(QueryListener, "_pulled_at", -inf)
    listener = QueryListener(Mock(), Schemas(None), (), Mock())
    with patch("ottla.sql.execution.query_listener.time", monotonic=lambda: 50.0):
        assert listener.step_seconds_max() == inf
        QueryListener.expect_pull_queries()
        assert listener.step_seconds_max() == SHORT_STEP_SECONDS
