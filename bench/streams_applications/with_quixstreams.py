"""The workloads of bench/streams.py in quixstreams, with the arguments of with_ottla.py."""

from __future__ import annotations

import sys
from datetime import timedelta

from quixstreams import Application, State
from quixstreams.dataframe.windows import Count


def count(_: object, state: State) -> int:
    total = state.get("count", 0) + 1
    state.set("count", total)
    return total


def define(app: Application, workload: str, output: str) -> None:
    events = app.dataframe(app.topic("events"))
    match workload:
        case "count-updates":
            events.apply(count, stateful=True).to_topic(app.topic(output, value_serializer="int"))
        case "window-updates":
            counts = events.tumbling_window(timedelta(minutes=5)).agg(count=Count()).current()
            counts.apply(lambda window: window["count"]).to_topic(app.topic(output, value_serializer="int"))
        case "join":
            users = app.dataframe(app.topic("users"))
            joined = events.join_asof(users, on_merge=lambda event, user: {"amount": event["amount"], **user})
            joined.to_topic(app.topic(output))
        case "stateless":
            mapped = events.apply(lambda event: {"amount": event["amount"] + 1, "text": event["text"].upper()})
            mapped.filter(lambda event: event["amount"] % 2 == 0).to_topic(app.topic(output))
        case _:
            raise ValueError(f"unknown workload {workload}")


def main() -> None:
    workload, name, bootstrap, state, interval_ms = sys.argv[1:]
    app = Application(
        bootstrap,
        consumer_group=name,
        auto_offset_reset="earliest",
        state_dir=state,
        commit_interval=int(interval_ms) / 1000,
        processing_guarantee="exactly-once",
        # The process is suspended during the turns of other engines (turns.py).
        consumer_extra_config={"session.timeout.ms": 100_000},
        producer_extra_config={"transaction.timeout.ms": 100_000},
        loglevel="WARNING",
    )
    define(app, workload, f"{name}-output")
    app.run()


if __name__ == "__main__":
    main()
