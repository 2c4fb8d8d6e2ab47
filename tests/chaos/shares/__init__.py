"""The parts of `test_shares.py`: consumer processes, their journals, and the rules that the journals must obey."""
