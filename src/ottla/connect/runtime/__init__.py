"""The worker: its group membership, its stored state, and the source and sink tasks that it runs."""
