"""Flushing appends to the disk: group commit, and what makes a flush faster."""
