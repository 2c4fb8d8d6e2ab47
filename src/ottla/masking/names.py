"""The names of settings, URL parameters and headers whose values are secret."""

import re
from typing import Final

HIDDEN: Final = "[hidden]"
"""The placeholder for a secret, as in Apache Kafka."""

SENSITIVE_WORDS: Final = (
    r"passw(?:or)?d|passphrase|secret|token|credential|user[._-]?info|jaas|private|key[._-]pem"
    r"|(?:api|keystore|account|customer|encryption|sse|shared[._-]?access)[._-]?key"
    r"|(?<![a-z])(?:pwd|pw|pass|authorization|cookie|license)(?![\w.-])"
    r"|(?:^|(?:client|http|request)\.)headers$|catalog\.header\."
)
"""A pattern that occurs in the name of a secret."""
_PUBLIC_ENDINGS: Final = (
    r"[._-](?:url|uri|class|location|path|source|provider|property|enabled|expires-at|ms|ips)$"
    r"|include-credentials$"
)
"""The endings of names such as ``oauth2.token.url``, whose values only say how a secret is obtained."""


def is_secret(name: str) -> bool:
    """Return True if the name is that of a secret, in any of the styles ``api.key``, ``API_KEY`` and ``apiKey``."""
    name = name.lower()
    return re.search(SENSITIVE_WORDS, name) is not None and re.search(_PUBLIC_ENDINGS, name) is None
