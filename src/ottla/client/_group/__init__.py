"""A consumer's group membership in both protocols, partition assignment, and offset commits."""
