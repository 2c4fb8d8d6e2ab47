"""The ways to produce: the v2 API, the v3 API and plain bodies, which all end in ``sending``."""
