"""What a verification does when a database or a task fails."""

import asyncio
from unittest.mock import Mock

import pytest

from ottla.connect.rest.recaptures import request_recapture
from ottla.connect.tasks.messages import Recapture, RecapturedTable
from ottla.connect.verify.control import CannotTell
from ottla.connect.verify.copy.sides import DatabaseSide


def test_a_session_without_its_settings_is_not_used_and_an_outage_costs_one_attempt() -> None:
    lost = Mock(dialect="postgres", **{"columns.side_effect": OSError("lost")})
    unprepared = Mock(dialect="postgres", **{"execute.side_effect": OSError("shutting down")})
    connect = Mock(side_effect=[lost, unprepared])
    side = DatabaseSide(connect)
    for reason in ("lost", "shutting down", "shutting down"):
        with pytest.raises(CannotTell, match=reason):
            side.columns(["t"])
    assert (connect.call_count, unprepared.close.call_count, unprepared.columns.call_count) == (2, 1, 0)


def test_a_repair_does_not_wait_for_a_failed_task() -> None:
    connect = Mock()
    connect.configs.connectors = {"source": {}}
    connect.configs.resyncs = {}
    connect.configs.target.return_value = "STARTED"
    connect.configs.tasks.return_value = [0]
    connect.offsets.every.return_value = []
    connect.status_of.return_value = Mock(state="FAILED", trace="the slot is gone\n  at ...")
    reason = asyncio.run(request_recapture(connect, "source", Recapture("1", RecapturedTable("public", "t")), 0))
    assert reason == "the connector source has failed: the slot is gone"
