"""Work queues under faults: `history` draws one, `run` plays it with `worker` processes, and `checks` judges it."""
