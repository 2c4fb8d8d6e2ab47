"""The configuration and the REST transport of ``RegistryClient``."""
