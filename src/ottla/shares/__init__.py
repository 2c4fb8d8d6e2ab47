"""The rules by which share groups deliver records and store their progress (KIP-932). Membership is in ``groups``."""
