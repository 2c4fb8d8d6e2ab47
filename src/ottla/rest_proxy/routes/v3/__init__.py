"""The administration of the v3 API: clusters, brokers, topics, configurations, ACLs and consumer groups."""
