"""`ottla connect verify`: compares the two sides of a running connector, and repairs what differs.

See docs/design/connect.md#verification.
"""
