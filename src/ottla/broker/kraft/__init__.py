"""This node's part in the metadata quorum: the Raft driver, its network, and the metadata log."""
