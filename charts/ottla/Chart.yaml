apiVersion: v2
name: ottla
description: One or three nodes of Ottla, an implementation of Apache Kafka with its platform services
type: application
# The version of the Python package, with -dev0 for .dev0.
version: 0.5.0
# A node takes its id from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
