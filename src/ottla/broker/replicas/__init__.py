"""The replicas on this broker: appends and fetches on the leader, replication on followers."""
