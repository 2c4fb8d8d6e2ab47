"""The consumer instances of the v2 API: a consumer of a group that lives in the proxy between requests."""
