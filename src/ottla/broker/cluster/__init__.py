"""This broker as a member of the cluster: registration, and requests to the controller and to brokers."""
