"""Brings a fresh node into the state in which every case begins, whichever cases have run before it."""

from __future__ import annotations

from harness.differential import groups, topics, transactions
from harness.twins import Twin


def prepare(twin: Twin) -> None:
    """Make the node create what it creates on first use: producer ids and the topics of its coordinators."""
    topics.new_producer(twin)
    groups.ready(twin)
    transactions.ready(twin)
    twin.close()
