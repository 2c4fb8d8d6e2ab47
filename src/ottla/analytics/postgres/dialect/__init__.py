"""Gives a query the meaning that it has in PostgreSQL, or refuses it: docs/design/sql.md#the-gateways-dialect.

``respell`` changes the tokens that DuckDB's parser would refuse or confuse. ``translate`` changes the tree, mostly into
calls of the functions in ``definitions/``, and ``Macros`` creates those that the translated text needs.
"""
