"""Client configuration: validates arguments, and translates the properties of Java and librdkafka."""
