"""The SQL of a manifest: its statements, and the changes that turn the statements of a server into them."""
