"""The REST API of ksqlDB."""
