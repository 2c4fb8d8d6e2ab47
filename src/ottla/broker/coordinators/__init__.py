"""What the group and transaction coordinators share: a replicated machine on a partition's log."""
