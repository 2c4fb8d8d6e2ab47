"""Standard SQL on topics for the SQL page. See docs/design/clients.md#standard-sql-in-the-console.

``routing`` decides which statements are meant for it. ``runner`` starts a ``process`` for each, and they exchange
``messages``. Only that process imports DuckDB.
"""
