"""Schema validation of produced records. Imported only if a topic has it."""
