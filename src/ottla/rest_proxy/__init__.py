"""The REST proxy: Kafka over HTTP, with the v2 and v3 APIs of Confluent's REST Proxy, for any Kafka cluster."""
