"""`ottla cluster migrate`: replaces the nodes of a running cluster one by one, Apache Kafka's by Ottla's or back.

``checks`` says whether a cluster qualifies, ``steps`` which node joins or leaves next, and ``new_node`` how it is
configured. They do no input or output; ``run`` does.
"""
