"""What the coordinators have in common: a replicated machine on a partition's log."""
