"""The workloads of bench/streams.py in Ottla: WORKLOAD APPLICATION_ID BOOTSTRAP STATE_DIRECTORY COMMIT_INTERVAL_MS."""

from __future__ import annotations

import sys

from msgspec import Struct

from ottla.streams import App


class Event(Struct):
    amount: int
    text: str


class User(Struct):
    name: str


class Enriched(Struct):
    amount: int
    name: str


class Total(Struct):
    count: int = 0
    amount: int = 0


def add(total: Total, event: Event) -> Total:
    return Total(total.count + 1, total.amount + event.amount)


def define(app: App, workload: str) -> None:
    events = app.stream(f"{app.name}-input" if workload == "restore" else "events", key=str, value=Event)
    output = f"{app.name}-output"
    emit = {"emit": "update"} if workload.endswith("-updates") else {}
    match workload.removesuffix("-updates"):
        case "count" | "restore":
            events.group_by_key().count(name="counts").to_stream(**emit).to(output, value=int)
        case "aggregate":
            events.group_by_key().aggregate(Total, add, name="totals").to_stream().to(output, value=Total)
        case "window":
            from ottla.streams import Tumbling

            events.group_by_key().window(Tumbling("5m")).count(name="counts").to_stream(**emit).to(output, value=int)
        case "join":
            users = app.table("users", key=str, value=User, name="users")
            events.join(users, lambda event, user: Enriched(event.amount, user.name)).to(output, value=Enriched)
        case "stateless":
            mapped = events.map(lambda event: Event(event.amount + 1, event.text.upper()))
            mapped.filter(lambda event: event.amount % 2 == 0).to(output, value=Event)
        case _:
            raise ValueError(f"unknown workload {workload}")


def main() -> None:
    workload, name, bootstrap, state, interval_ms = sys.argv[1:]
    # The process is suspended during the turns of other engines (turns.py).
    config = dict.fromkeys(["session.timeout.ms", "transaction.timeout.ms", "request.timeout.ms"], 100_000)
    app = App(name, bootstrap, exactly_once=True, state_dir=state, commit_interval_ms=int(interval_ms), config=config)
    define(app, workload)
    app.run()


if __name__ == "__main__":
    main()
