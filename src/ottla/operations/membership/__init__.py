"""How a node leaves a cluster: what is known of the nodes (``members``), and the rules (``decommission``)."""
