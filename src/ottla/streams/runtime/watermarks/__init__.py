"""Finds out how far the upstream tasks of a task are, in whichever process they run.

Their committed offsets tell that. So no record is added to any topic, and a task that is paused, restoring or
unassigned holds the watermark back exactly as a slow one does: its input has records that it has not committed.
"""
