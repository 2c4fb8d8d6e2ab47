"""Single sign-on with OpenID Connect. See docs/design/security.md#single-sign-on."""
