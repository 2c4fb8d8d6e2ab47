"""Reads encryption and authentication from the configurations of Java's clients and of librdkafka, as ``tls`` and
``sasl``.
"""

import inspect
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from ottla.client._config.keys import Read, only
from ottla.client._errors import ConfigError
from ottla.client._security.sasl import BearerToken, OAuthBearer, Plain, Sasl, ScramSha256, ScramSha512, Tls
from ottla.settings.values import normalized, parse_boolean, parse_list

PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")

_OWN_CONTEXT: Final = "pass an ssl.SSLContext as the tls argument instead"
_OWN_TOKENS: Final = "pass a function that returns tokens as oauth_cb instead"


def _protocols(value: Any) -> None:
    if not {"tlsv1.2", "tlsv1.3"} & set(map(normalized, parse_list(value))):
        raise ValueError("TLSv1.2 and TLSv1.3 are supported")


def _cipher_suites(value: Any) -> tuple[str, ...]:
    suites = tuple(str(suite).strip() for suite in parse_list(value or ""))
    if not all(re.fullmatch(r"TLS_\w+", suite) for suite in suites):
        raise ValueError(f"use Java's names, such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, or {_OWN_CONTEXT}")
    return suites


_TLS_LIMITS: Final[dict[str, Read]] = {
    "ssl.endpoint.identification.algorithm": only("valid values are https and none", "https", "none"),
    "enable.ssl.certificate.verification": parse_boolean,
    "ssl.enabled.protocols": _protocols,
    "ssl.protocol": _protocols,
    "ssl.cipher.suites": _cipher_suites,
    **dict.fromkeys(
        ("ssl.truststore.type", "ssl.keystore.type"),
        only("valid values are PEM, JKS and PKCS12", "pem", "jks", "pkcs12"),
    ),
    **dict.fromkeys(
        ("ssl.curves.list", "ssl.sigalgs.list", "ssl.crl.location", "ssl.engine.factory.class"),
        only(_OWN_CONTEXT),
    ),
    **dict.fromkeys(("ssl.providers", "ssl.engine.location", "ssl.provider"), only(_OWN_CONTEXT, "default")),
    "ssl.certificate.verify_cb": only(_OWN_CONTEXT),
}
_SASL_LIMITS: Final[dict[str, Read]] = {
    "enable.sasl.oauthbearer.unsecure.jwt": only(_OWN_TOKENS, "false"),
    "sasl.oauthbearer.method": only("valid values are default and oidc", "default", "oidc"),
    "sasl.oauthbearer.grant.type": only(_OWN_TOKENS, "client_credentials"),
    "sasl.oauthbearer.metadata.authentication.type": only(_OWN_TOKENS, "none"),
    "oauthbearer_token_refresh_cb": only(_OWN_TOKENS),
    **dict.fromkeys(
        ("sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.private.key.file"), only(_OWN_TOKENS)
    ),
}
_USED: Final = (
    *("security.protocol", "sasl.mechanism", "sasl.mechanisms", "sasl.username", "sasl.password", "sasl.jaas.config"),
    *("oauth_cb", "sasl.oauthbearer.token", "sasl.oauthbearer.config", "sasl.oauthbearer.extensions"),
    *("sasl.oauthbearer.token.endpoint.url", "sasl.oauthbearer.scope", "https.ca.location", "https.ca.pem"),
    *("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    *("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    *("ssl.ca.location", "ssl.ca.pem", "ssl.certificate.location", "ssl.certificate.pem"),
    *("ssl.key.location", "ssl.key.pem", "ssl.key.password"),
    *("ssl.truststore.password", "ssl.truststore.location", "ssl.truststore.certificates"),
    *("ssl.keystore.location", "ssl.keystore.password"),
    *("ssl.keystore.key", "ssl.keystore.certificate.chain"),
)
_UNUSED: Final = (
    # How Java loads its classes, and how a broker checks tokens
    *("ssl.keymanager.algorithm", "ssl.trustmanager.algorithm", "ssl.ca.certificate.stores"),
    *("ssl.secure.random.implementation", "ssl.engine.id", "ssl_engine_callback_data", "sasl.login.class"),
    *("sasl.login.callback.handler.class", "sasl.client.callback.handler.class"),
)
_UNUSED_FAMILIES: Final = ("sasl.kerberos.", "sasl.login.", "sasl.oauthbearer.")
_NAMES: Final = frozenset((*_USED, *_UNUSED, *_TLS_LIMITS, *_SASL_LIMITS))
_STRONGER: Final = {"ssl.ca.location": "ssl.truststore.location", "ssl.certificate.location": "ssl.keystore.location"}
"""Settings of librdkafka that take precedence over one of Java."""
SUGGESTED: Final = tuple(sorted(_NAMES))

_JAAS_OPTION: Final = re.compile(
    r"""([\w.-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;"']+))|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
)


def concerns_security(name: str) -> bool:
    """Return True if this module reads the setting."""
    return name in _NAMES or name.startswith(_UNUSED_FAMILIES)


def security_options(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments ``tls`` and ``sasl`` of a client. Raises ``ConfigError``."""
    protocol = str(config.get("security.protocol", "PLAINTEXT")).strip().upper()
    if protocol not in PROTOCOLS:
        raise ConfigError(
            f"security.protocol={protocol}: valid values are {', '.join(PROTOCOLS[:-1])} and {PROTOCOLS[-1]}"
        )
    options: dict[str, Any] = {}
    if protocol.endswith("SSL"):
        options["tls"] = tls_settings(config)
    if protocol.startswith("SASL"):
        _check(config, _SASL_LIMITS)
        options["sasl"] = _sasl(config)
    return options


def without_effect(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the credentials and stores that are given but not used, each with the reason."""
    protocol = str(config.get("security.protocol", "PLAINTEXT")).strip().upper()
    sasl = ("sasl.username", "sasl.jaas.config", "oauth_cb") if not protocol.startswith("SASL") else ()
    tls = ("ssl.ca.location", "ssl.truststore.location") if not protocol.endswith("SSL") else ()
    outranked = {
        java: f"{name} overrides it"
        for name, java in _STRONGER.items()
        if config.get(name) and config.get(java, config[name]) != config[name]
    }
    user = config.get("sasl.username")
    if user and "sasl.password" in config and _jaas(config).get("username", user) != user:
        outranked["sasl.jaas.config"] = "sasl.username overrides it"
    return outranked | {name: f"security.protocol is {protocol}" for name in (*sasl, *tls) if name in config}


def _check(config: Mapping[str, Any], limits: Mapping[str, Read]) -> None:
    for name, read in limits.items():
        if name in config:
            try:
                read(config[name])
            except ValueError as error:
                from ottla.masking.messages import without_secrets  # noqa: PLC0415 - only for errors

                raise ConfigError(without_secrets(f"{name}={config[name]!r}: {error}", config)) from None


def tls_settings(config: Mapping[str, Any]) -> Tls:
    """Return the ``ssl.*`` settings, without opening their files. Raises ``ConfigError``."""
    _check(config, _TLS_LIMITS)
    pairs = (("ssl.keystore.key", "ssl.keystore.certificate.chain"), ("ssl.key.pem", "ssl.certificate.pem"))
    parts = [str(config[name]) for pair in pairs for name in pair if name in config]
    return Tls(
        ca_file=_authorities(config.get("ssl.ca.location") or config.get("ssl.truststore.location")),
        ca_data=config.get("ssl.ca.pem") or config.get("ssl.truststore.certificates"),
        # Java's PEM keystore holds key and certificates in one file.
        cert_file=config.get("ssl.certificate.location") or config.get("ssl.keystore.location"),
        key_file=config.get("ssl.key.location"),
        key_password=config.get("ssl.key.password"),
        keystore_password=config.get("ssl.keystore.password"),
        truststore_password=config.get("ssl.truststore.password"),
        cipher_suites=_cipher_suites(config.get("ssl.cipher.suites")),
        allow_tls_1_2="tlsv1.2" in map(normalized, parse_list(config.get("ssl.enabled.protocols") or "TLSv1.2")),
        cert_chain_and_key="\n".join(parts) or None,
        check_hostname=normalized(config.get("ssl.endpoint.identification.algorithm", "https")) == "https",
        verify=parse_boolean(config.get("enable.ssl.certificate.verification", True)),
    )


def _authorities(location: Any) -> str | None:
    """Return the file of trusted certificates. librdkafka's ``probe`` means those of the system, which are the default
    here.
    """
    return None if location is None or normalized(location) == "probe" else str(location)


def _sasl(config: Mapping[str, Any]) -> Sasl:
    mechanism = str(config.get("sasl.mechanism") or config.get("sasl.mechanisms") or "").strip().upper()
    if mechanism == "OAUTHBEARER":
        return _bearer(config)
    kinds: dict[str, Callable[[str, str], Sasl]] = {
        "PLAIN": Plain,
        "SCRAM-SHA-256": ScramSha256,
        "SCRAM-SHA-512": ScramSha512,
    }
    kind = kinds.get(mechanism)
    if kind is None:
        aws = "; for AWS IAM use OAUTHBEARER, with oauth_cb and the package aws-msk-iam-sasl-signer-python"
        raise ConfigError(
            f"sasl.mechanism={mechanism or None}: valid values are {', '.join(kinds)} and OAUTHBEARER"
            + (aws if mechanism.startswith("AWS") else "")
        )
    jaas = _jaas(config)
    username = config.get("sasl.username", jaas.get("username"))
    password = config.get("sasl.password", jaas.get("password"))
    if username is None or password is None:
        raise ConfigError("sasl.username and sasl.password are missing, or username and password in sasl.jaas.config")
    return kind(str(username), str(password))


def _jaas(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the options of the login module, which may stand in double quotes, in single quotes, or without."""
    options = {}
    for match in _JAAS_OPTION.finditer(str(config.get("sasl.jaas.config", ""))):
        name, *values = match.groups()
        if name is not None:
            quoted = next(value for value in values if value is not None)
            options[name] = re.sub(r"\\(.)", r"\1", quoted)
    return options


def _bearer(config: Mapping[str, Any]) -> OAuthBearer:
    token, callback, jaas = config.get("sasl.oauthbearer.token"), config.get("oauth_cb"), _jaas(config)
    extensions = {
        name.removeprefix("extension_"): value for name, value in jaas.items() if name.startswith("extension_")
    }
    for part in parse_list(config.get("sasl.oauthbearer.extensions", "")):
        name, _, value = str(part).partition("=")
        extensions[name.strip()] = value.strip()
    if token is not None:
        return OAuthBearer(lambda: str(token), extensions)
    if callable(callback):
        return OAuthBearer(_called_back(callback, str(config.get("sasl.oauthbearer.config", ""))), extensions)
    url = config.get("sasl.oauthbearer.token.endpoint.url") or jaas.get("oauth.token.endpoint.uri")
    if url is None:
        raise ConfigError(
            "OAUTHBEARER needs oauth_cb, a function that returns a token, or sasl.oauthbearer.token, "
            "or sasl.oauthbearer.token.endpoint.url with a client's id and secret"
        )
    return OAuthBearer(_client_credentials(config, jaas, str(url)), extensions)


def _client_credentials(config: Mapping[str, Any], jaas: Mapping[str, str], url: str) -> Callable[[], Any]:
    """Return a source of tokens from an identity provider. The names are those of librdkafka, of Java and of Strimzi's
    login module.
    """
    from ottla.client._security.oidc import ClientCredentials  # noqa: PLC0415 - for clients with such tokens

    found = []
    for kind in ("id", "secret"):
        own = (f"sasl.oauthbearer.client.{kind}", f"sasl.oauthbearer.client.credentials.client.{kind}")
        java = (f"client{kind.capitalize()}", f"oauth.client.{kind}")
        value = next((config[name] for name in own if name in config), None)
        value = value or next((jaas[name] for name in java if name in jaas), None)
        if value is None:
            raise ConfigError(f"sasl.oauthbearer.client.{kind} is missing, or {java[0]} in sasl.jaas.config")
        found.append(str(value))
    scope = config.get("sasl.oauthbearer.scope") or jaas.get("scope") or jaas.get("oauth.scope") or ""
    tls = Tls(ca_file=_authorities(config.get("https.ca.location")), ca_data=config.get("https.ca.pem"))
    tls.check()
    return ClientCredentials(url, found[0], found[1], scope=str(scope), tls=tls.context)


def _called_back(callback: Callable[[str], Any], settings: str) -> Callable[[], Any]:
    """Return a source of tokens for a callback of confluent-kafka, which returns a token, its expiry, and perhaps a
    principal and extensions.
    """

    async def token() -> BearerToken:
        import asyncio  # noqa: PLC0415 - loaded by every client that runs

        # The callback may request the token from a server, and the event loop must not wait for that.
        answer = await asyncio.to_thread(callback, settings)
        if inspect.isawaitable(answer):
            answer = await answer
        if not isinstance(answer, tuple):
            return str(answer)
        return (str(answer[0]), answer[3]) if len(answer) > 3 else str(answer[0])

    return token
