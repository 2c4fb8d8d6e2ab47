"""Connections to PostgreSQL, MySQL and SQLite, with what connectors and `verify` need to know about tables.

Another database needs a ``model.Database``, a ``Writer`` in ``jdbc/sink/writers``, and entries in the tables of types
(``jdbc/sink/column_types``) and of URL parameters (``address``).
"""
