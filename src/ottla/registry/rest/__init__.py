"""The REST API of Confluent Schema Registry."""
