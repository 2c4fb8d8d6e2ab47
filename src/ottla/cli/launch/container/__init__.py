"""`ottla start --container`: what compose files and Kubernetes expect of a Kafka image."""
