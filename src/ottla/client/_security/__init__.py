"""Encryption and authentication: TLS, SASL and OIDC."""
