"""One segment of a log: its file of batches, its indexes, and reads from them."""
