"""The engine, and the persistent, pull and push queries that it runs."""
