"""How a client runs SQL scripts, for `ottla sql` and the console (docs/design/clients.md#sql-scripts).

The package does no I/O. It turns statements into the requests of ksqlDB's REST API, which its callers send.
"""
