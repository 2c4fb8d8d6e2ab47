"""Share groups (KIP-932): their members, assignments, and the partitions that have state in the share coordinator."""
