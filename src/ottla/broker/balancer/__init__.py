"""The continuous balancer's tasks. Only a node of a cluster with ``confluent.balancer.enable`` imports them."""
