"""Error messages, the catalog of Kafka's error codes, and suggestions for wrong command lines."""
