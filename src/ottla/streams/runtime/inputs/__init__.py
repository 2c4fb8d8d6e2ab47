"""How a worker reads: it polls its consumer, feeds its tasks, and notices new partitions."""
