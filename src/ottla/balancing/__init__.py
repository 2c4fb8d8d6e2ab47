"""Where replicas belong: the planner of `ottla partition` and the console, and the rules of the continuous balancer."""
