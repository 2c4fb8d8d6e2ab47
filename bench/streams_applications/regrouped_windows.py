"""The application of bench/event_time.py: NAME BOOTSTRAP INPUT STATE_DIRECTORY GUARANTEE WINDOW_MS GRACE_MS.

It uses only what earlier checkouts have too, and prints where Ottla is imported from and its commit interval.
"""

from __future__ import annotations

import sys

import ottla
from ottla.streams import App, Tumbling


def main() -> None:
    name, bootstrap, topic, state, guarantee, window_ms, grace_ms = sys.argv[1:]
    app = App(name, bootstrap, exactly_once=guarantee == "exactly-once", state_dir=state)
    by_zone = app.stream(topic, value=str).group_by(str, key=str, name="zones")
    counts = by_zone.window(Tumbling(int(window_ms), grace=int(grace_ms))).count(name="counts").to_stream()
    keyed = counts.map_pairs(lambda window, count: (f"{window.key} {window.start}", count), key=str, value=int)
    keyed.to(f"{name}-output")
    print(app.commit_interval_ms, ottla.__file__, flush=True)
    app.run()


if __name__ == "__main__":
    main()
