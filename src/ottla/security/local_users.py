"""The users of `ottla start --secure` and of the test broker that log in with PLAIN. All others are SCRAM users."""

from typing import Final

ADMIN: Final = "admin"
NODE: Final = "node"
