"""A running cluster of the previous release, and its upgrade (`tests/scenarios/test_upgrade.py`).

`cluster` has the releases and the nodes, `traffic` is the users' program, and `journal` computes the results from what
that program has recorded.
"""
