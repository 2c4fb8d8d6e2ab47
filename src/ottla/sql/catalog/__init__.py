"""The streams, tables and queries that exist, and the command topic that stores them."""
