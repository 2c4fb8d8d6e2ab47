"""Topics as tables: standard SQL over any Kafka cluster, with DuckDB. Needs the ``analytics`` extra."""
