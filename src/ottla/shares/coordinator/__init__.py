"""The share coordinator (KIP-932): the state of share partitions, as a replicated machine."""
