"""`ottla connect verify`: compares the two sides of a running connector, and repairs what differs (decision 0079)."""
