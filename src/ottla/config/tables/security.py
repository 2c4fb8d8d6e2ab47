"""Authentication, encryption and authorization. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
alter.config.policy.class.name | class | null | low | read-only | any | refused
    Java class that approves configuration changes; not supported.
authorizer.class.name | string | "" | low | read-only | any | active
    org.apache.kafka.metadata.authorizer.StandardAuthorizer turns ACLs on; set it on every node.
create.topic.policy.class.name | class | null | low | read-only | any | refused
    Java class that approves new topics; not supported.
delegation.token.expiry.check.interval.ms | long | 3600000 | low | read-only | 1.. | active
    How often expired delegation tokens are removed.
delegation.token.expiry.time.ms | long | 86400000 | medium | read-only | 1.. | active
    Time after which a delegation token must be renewed.
delegation.token.max.lifetime.ms | long | 604800000 | medium | read-only | 1.. | active
    Maximum lifetime of a delegation token.
delegation.token.secret.key | password | null | medium | read-only | any | active
    Secret that signs delegation tokens, the same on all nodes. Without it, delegation tokens are disabled.
principal.builder.class | class
| org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder | medium | per-broker | any | refused
    Only Kafka's default class builds principals; use ssl.principal.mapping.rules or sasl.oauthbearer.sub.claim.name.
sasl.client.callback.handler.class | class | null | medium | read-only | any | active
    Java class for SASL on the client side; only Apache Kafka's own classes are accepted.
sasl.enabled.mechanisms | list | GSSAPI | medium | per-broker | any | active
    SASL mechanisms this node offers: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. GSSAPI is not supported.
sasl.jaas.config | password | null | medium | per-broker | any | active
    Login module and credentials in Java's JAAS format.
sasl.kerberos.kinit.cmd | string | /usr/bin/kinit | medium | per-broker | any | planned
    Path of the kinit command.
sasl.kerberos.min.time.before.relogin | long | 60000 | medium | per-broker | any | planned
    Minimum interval between Kerberos logins.
sasl.kerberos.principal.to.local.rules | list | DEFAULT | medium | per-broker | any | planned
    Rules that shorten a Kerberos principal to a user name.
sasl.kerberos.service.name | string | null | medium | per-broker | any | planned
    Kerberos service name of the broker.
sasl.kerberos.ticket.renew.jitter | double | 0.05 | medium | per-broker | any | planned
    Random jitter added to the renewal time of a Kerberos ticket.
sasl.kerberos.ticket.renew.window.factor | double | 0.8 | medium | per-broker | any | planned
    Fraction of a Kerberos ticket's lifetime after which it is renewed.
sasl.login.callback.handler.class | class | null | medium | read-only | any | active
    Java class for the SASL login; only Apache Kafka's own classes are accepted.
sasl.login.class | class | null | medium | read-only | any | active
    Java class that performs the SASL login; only Apache Kafka's own classes are accepted.
sasl.login.connect.timeout.ms | int | null | low | read-only | any | planned
    Maximum wait for a connection to the identity provider.
sasl.login.read.timeout.ms | int | null | low | read-only | any | planned
    Maximum wait for a response from the identity provider.
sasl.login.refresh.buffer.seconds | short | 300 | medium | per-broker | any | planned
    Seconds before expiry in which a credential is not refreshed any more.
sasl.login.refresh.min.period.seconds | short | 60 | medium | per-broker | any | planned
    Minimum seconds between refreshes of a credential.
sasl.login.refresh.window.factor | double | 0.8 | medium | per-broker | any | planned
    Fraction of a credential's lifetime after which it is refreshed.
sasl.login.refresh.window.jitter | double | 0.05 | medium | per-broker | any | planned
    Random jitter added to the refresh time of a credential.
sasl.login.retry.backoff.max.ms | long | 10000 | low | read-only | any | planned
    Maximum backoff between login attempts.
sasl.login.retry.backoff.ms | long | 100 | low | read-only | any | planned
    Initial backoff between login attempts.
sasl.mechanism.controller.protocol | string | GSSAPI | high | read-only | any | active
    SASL mechanism for connections to controllers.
sasl.mechanism.inter.broker.protocol | string | GSSAPI | medium | per-broker | any | active
    SASL mechanism between brokers.
sasl.oauthbearer.allow.unverified.audience | boolean | false | medium | read-only | any | active
    Accept tokens for any audience if sasl.oauthbearer.expected.audience is not set.
sasl.oauthbearer.allow.unverified.issuer | boolean | false | medium | read-only | any | active
    Accept tokens of any issuer if sasl.oauthbearer.expected.issuer is not set.
sasl.oauthbearer.assertion.algorithm | string | RS256 | medium | read-only | nocase ES256 RS256 | planned
    Signature algorithm of the assertion sent to the token endpoint.
sasl.oauthbearer.assertion.claim.aud | string | null | medium | read-only | any | planned
    Audience claim of the assertion.
sasl.oauthbearer.assertion.claim.exp.seconds | int | 300 | low | read-only | 0..86400 | planned
    Lifetime of the assertion in seconds.
sasl.oauthbearer.assertion.claim.iss | string | null | medium | read-only | any | planned
    Issuer claim of the assertion.
sasl.oauthbearer.assertion.claim.jti.include | boolean | false | medium | read-only | any | planned
    Whether the assertion includes a unique id (jti claim).
sasl.oauthbearer.assertion.claim.nbf.seconds | int | 60 | low | read-only | 0..3600 | planned
    Seconds in the past from which the assertion is valid.
sasl.oauthbearer.assertion.claim.sub | string | null | medium | read-only | any | planned
    Subject claim of the assertion.
sasl.oauthbearer.assertion.file | string | null | medium | read-only | any | planned
    File with a pre-generated assertion.
sasl.oauthbearer.assertion.private.key.file | string | null | medium | read-only | any | planned
    File with the key that signs the assertion.
sasl.oauthbearer.assertion.private.key.passphrase | password | null | medium | read-only | any | planned
    Passphrase of the key that signs the assertion.
sasl.oauthbearer.assertion.template.file | string | null | medium | read-only | any | planned
    File with fixed headers and claims of the assertion.
sasl.oauthbearer.client.credentials.client.id | string | null | medium | read-only | any | active
    Client id for the client-credentials grant.
sasl.oauthbearer.client.credentials.client.secret | password | null | medium | read-only | any | active
    Client secret for the client-credentials grant.
sasl.oauthbearer.clock.skew.seconds | int | 30 | low | read-only | any | active
    Clock skew allowed between the broker and the identity provider.
sasl.oauthbearer.expected.audience | list | "" | high | read-only | any | active
    Accepted audiences; a token must name one of them.
sasl.oauthbearer.expected.issuer | string | null | high | read-only | any | active
    Issuer a token must come from.
sasl.oauthbearer.jwks.endpoint.refresh.ms | long | 3600000 | low | read-only | any | active
    How often the identity provider's key set (JWKS) is refreshed.
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms | long | 10000 | low | read-only | any | planned
    Maximum backoff between JWKS requests.
sasl.oauthbearer.jwks.endpoint.retry.backoff.ms | long | 100 | low | read-only | any | planned
    Initial backoff between JWKS requests.
sasl.oauthbearer.jwks.endpoint.url | string | null | medium | read-only | any | active
    URL of the identity provider's key set (JWKS).
sasl.oauthbearer.jwt.retriever.class | class
| org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever | medium | read-only | any | active
    Java class that obtains tokens; only Apache Kafka's own classes are accepted.
sasl.oauthbearer.jwt.validator.class | class
| org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator | medium | read-only | any | active
    Java class that checks tokens; only Apache Kafka's own classes are accepted.
sasl.oauthbearer.scope | string | null | medium | read-only | any | active
    Scope requested in token requests.
sasl.oauthbearer.scope.claim.name | string | scope | low | read-only | any | inert
    Claim of a token that holds the scope.
sasl.oauthbearer.sub.claim.name | string | sub | low | read-only | any | active
    Claim of a token that holds the user.
sasl.oauthbearer.token.endpoint.url | string | null | medium | read-only | any | active
    URL of the token endpoint.
sasl.server.callback.handler.class | class | null | medium | read-only | any | active
    Java class for SASL on the server side; only Apache Kafka's own classes are accepted.
sasl.server.max.receive.size | int | 524288 | medium | read-only | any | active
    Maximum size of a message accepted before authentication is complete.
security.inter.broker.protocol | string
| PLAINTEXT | medium | read-only | one PLAINTEXT SSL SASL_PLAINTEXT SASL_SSL | active
    Security protocol between brokers, and the name of their listener; an alternative to inter.broker.listener.name.
security.providers | string | null | low | read-only | any | planned
    Java security providers; a listener with TLS does not start if it is set.
ssl.allow.dn.changes | boolean | false | low | read-only | any | active
    Whether a new certificate may name another subject.
ssl.allow.san.changes | boolean | false | low | read-only | any | active
    Whether a new certificate may drop alternative names.
ssl.cipher.suites | list | "" | medium | per-broker | any | active
    Cipher suites allowed; empty means the library's default.
ssl.client.auth | string | none | medium | per-broker | one required requested none | active
    Whether clients must present a certificate. A SASL_SSL listener needs this key with its prefix.
ssl.enabled.protocols | list | TLSv1.2,TLSv1.3 | medium | per-broker | any | active
    TLS versions allowed.
ssl.endpoint.identification.algorithm | string | https | low | per-broker | any | active
    How the name in a server's certificate is checked; empty disables it.
ssl.engine.factory.class | class | null | low | per-broker | any | planned
    Java class that creates TLS engines; a listener with TLS does not start if it is set.
ssl.key.password | password | null | medium | per-broker | any | active
    Password of the private key.
ssl.keymanager.algorithm | string | SunX509 | medium | per-broker | any | inert
    Java's algorithm for key managers.
ssl.keystore.certificate.chain | password | null | medium | per-broker | any | active
    Certificate chain in PEM format.
ssl.keystore.key | password | null | medium | per-broker | any | active
    Private key in PEM format.
ssl.keystore.location | string | null | medium | per-broker | any | active
    File with the private key and certificates.
ssl.keystore.password | password | null | medium | per-broker | any | active
    Password of the key store.
ssl.keystore.type | string | JKS | medium | per-broker | any | active
    Format of the key store. The content decides: PEM, PKCS12 or JKS.
ssl.principal.mapping.rules | string | DEFAULT | low | read-only | any | active
    Rules that turn a certificate's name into a user.
ssl.protocol | string | TLSv1.3 | medium | per-broker | any | inert
    Name of Java's TLS context; ssl.enabled.protocols chooses the versions.
ssl.provider | string | null | medium | per-broker | any | planned
    Java security provider for TLS; a listener with TLS does not start if it is set.
ssl.secure.random.implementation | string | null | low | per-broker | any | inert
    Source of randomness for TLS.
ssl.trustmanager.algorithm | string | PKIX | medium | per-broker | any | inert
    Java's algorithm for trust managers.
ssl.truststore.certificates | password | null | medium | per-broker | any | active
    Trusted certificates in PEM format.
ssl.truststore.location | string | null | medium | per-broker | any | active
    File with trusted certificates.
ssl.truststore.password | password | null | medium | per-broker | any | active
    Password of the trust store.
ssl.truststore.type | string | JKS | medium | per-broker | any | active
    Format of the trust store. The content decides: PEM, PKCS12 or JKS.
"""
