"""The rules by which a partition leader delivers records to the members of a share group (KIP-932)."""
