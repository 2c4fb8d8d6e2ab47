"""TLS, authentication and authorization of the HTTP services (docs/design/security.md#users-of-the-services)."""
