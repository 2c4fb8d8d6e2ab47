"""The overview of a new cluster, and of one with a failed connector and a loss."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from harness.browser import console_tab, expect
from harness.services import serving
from harness.started import ask, started
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer


def test_the_overview_leads_from_the_first_step_to_a_failure_and_a_loss(browser: Any, tmp_path: Path) -> None:
    with started(tmp_path, "--services", "all") as (_, urls), console_tab(browser, urls["console"]) as tab:
        badge = tab.page.locator(".page-header .badge")
        tab.open("")
        tab.shows(f"bootstrap.servers={urls['bootstrap']}")
        tab.shows(f"ottla produce greetings -b {urls['bootstrap']}")
        expect(badge).to_have_text("healthy")

        with Admin(urls["bootstrap"]) as admin, Producer(urls["bootstrap"]) as producer:
            admin.create_topic("orders")
            producer.send("orders", b"not JSON")
        config = {"connector.class": "FileStreamSink", "topics": "orders", "file": str(tmp_path / "out")}
        ask(
            f"{urls['connect']}/connectors",
            {"name": "archive", "config": config | {"value.converter": "JsonConverter"}},
        )
        expect(tab.row("archive has failed")).to_contain_text("ottla connect restart archive")
        expect(badge).to_have_text("unhealthy")
        expect(tab.page.locator("main")).not_to_contain_text("Get started")
        tab.shows(f"Bootstrap {urls['bootstrap']}")

        with Admin(urls["bootstrap"]) as admin:
            admin.alter_group_offsets("auditors", {TopicPartition("orders", 0): 0})
            admin.delete_records({TopicPartition("orders", 0): 1})
        loss = "consumer group auditors has dropped 1 record"
        tab.act("acknowledge-loss", tab.row(loss))
        expect(tab.page.locator("body")).to_contain_text("Acknowledged 1 dropped record")
        expect(tab.page.locator("main")).not_to_contain_text(loss)


def test_a_rate_that_is_not_measured_yet_is_not_shown_as_zero(
    browser: Any, platform: dict[str, str], topic: str, tmp_path: Path
) -> None:
    with serving("console", platform["bootstrap"], tmp_path) as console, console_tab(browser, console.url) as tab:
        first = ask(f"{console.url}/api/v1/topics?q={topic}")
        assert [row["rate"] for row in first["rows"]] == [None]
        tab.page.route("**/api/v1/topics?*", lambda route: route.fulfill(json=first))
        tab.open("topics")
        expect(tab.row(topic)).to_contain_text("–")
        expect(tab.row(topic)).not_to_contain_text("0/s")
        tab.page.unroute_all(behavior="wait")
        expect(tab.row(topic)).to_contain_text("0/s")
