"""The limits of a worker: the duration of its steps, the memory of its queues, and the time that it takes to stop."""
