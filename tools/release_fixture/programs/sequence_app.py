"""Lists the minutes of all events in the order in which they leave a repartition topic. Archives have a copy.

python sequence_app.py BOOTSTRAP MAX_TASK_IDLE_MS
"""

import operator
import sys

from ottla.streams import App

config = {"session.timeout.ms": 6000, "max.task.idle.ms": int(sys.argv[2])}
app = App("sequence", sys.argv[1], exactly_once=True, state_dir="state", config=config)
gates = app.table("gates", key=str, value=dict, name="gates")
events = app.stream("events", key=str, value=dict).left_join(gates, lambda event, _: event, value=dict)
by_name = events.select_key(lambda event: event["name"], key=str).map(lambda event: [event["minute"]], value=list)
by_name.repartition(name="by-name").group_by_key().reduce(operator.add, name="minutes").to_stream().to("minutes")
app.run()
