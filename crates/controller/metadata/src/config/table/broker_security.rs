//! Broker configs: TLS, SASL, authorisation, policies.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Boolean "allow.everyone.if.no.acl.found" = "false", Any, Low, ReadOnly, Works, internal:
        "Whether everybody may use a resource that has no ACL.";
    Class "alter.config.policy.class.name" = null, Any, Low, ReadOnly, Inapplicable:
        "A Java class that judges changed configs; a broker that is given one does not start. Use \
         `topic.rules`.";
    String "authorizer.class.name" = "", Any, Low, ReadOnly, Works:
        "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` turns ACLs on. Empty allows everything.";
    Int "connection.failed.authentication.delay.ms" = "100", AtLeast(0), Low, ReadOnly, Works:
        "How long a failed login is kept waiting.";
    Long "connections.max.reauth.ms" = "0", Any, Medium, ReadOnly, Works:
        "How long a login lasts; 0 for as long as the connection.";
    Class "create.topic.policy.class.name" = null, Any, Low, ReadOnly, Inapplicable:
        "A Java class that judges new topics; a broker that is given one does not start. Use \
         `topic.rules`.";
    Long "delegation.token.expiry.check.interval.ms" = "3600000", AtLeast(1), Low, ReadOnly, Works:
        "How often outdated delegation tokens are looked for.";
    Long "delegation.token.expiry.time.ms" = "86400000", AtLeast(1), Medium, ReadOnly, Works:
        "How long a delegation token lasts between renewals.";
    Long "delegation.token.max.lifetime.ms" = "604800000", AtLeast(1), Medium, ReadOnly, Works:
        "How long a delegation token lasts at most.";
    Password "delegation.token.secret.key" = null, Any, Medium, ReadOnly, Works:
        "The secret that delegation tokens are signed with.";
    Class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        Any,
        Medium, PerBroker, Inapplicable:
        "A Java class that names who connected. A broker with TLS, SASL or ACLs refuses any but the default.";
    Class "sasl.client.callback.handler.class" = null, Any, Medium, ReadOnly, Works:
        "A Java class for logins to other nodes. Kafka's own are built in, and others are refused.";
    List "sasl.enabled.mechanisms" = "GSSAPI", Any, Medium, PerBroker, Works:
        "Some of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER. A SASL listener refuses GSSAPI.";
    Password "sasl.jaas.config" = null, Any, Medium, PerBroker, Works:
        "A login module in the JAAS format, with `listener.name.NAME.MECHANISM.` in front. Without it \
         the JAAS file of `KAFKA_OPTS` counts.";
    String "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", Any, Medium, PerBroker, Inapplicable:
        "Where `kinit` is found.";
    Long "sasl.kerberos.min.time.before.relogin" = "60000", Any, Medium, PerBroker, Inapplicable:
        "The least time between two Kerberos logins.";
    List "sasl.kerberos.principal.to.local.rules" = "DEFAULT", Any, Medium, PerBroker, Inapplicable:
        "How Kerberos names become user names.";
    String "sasl.kerberos.service.name" = null, Any, Medium, PerBroker, Inapplicable:
        "The Kerberos name of the service.";
    Double "sasl.kerberos.ticket.renew.jitter" = "0.05", Any, Medium, PerBroker, Inapplicable:
        "Chance part of the Kerberos renewal time.";
    Double "sasl.kerberos.ticket.renew.window.factor" = "0.8", Any, Medium, PerBroker, Inapplicable:
        "Renew a Kerberos ticket after this part of its life.";
    Class "sasl.login.callback.handler.class" = null, Any, Medium, ReadOnly, Works:
        "A Java class for logins. Kafka's own are built in, and others are refused.";
    Class "sasl.login.class" = null, Any, Medium, ReadOnly, Works:
        "A Java class for logins. Kafka's own are built in, and others are refused.";
    Int "sasl.login.connect.timeout.ms" = null, Any, Low, ReadOnly, Works:
        "How long to wait for a connection to the token provider.";
    Int "sasl.login.read.timeout.ms" = null, Any, Low, ReadOnly, Works:
        "How long to wait for an answer of the token provider.";
    Short "sasl.login.refresh.buffer.seconds" = "300", Any, Medium, PerBroker, Inapplicable:
        "Renew a token at the latest this long before it ends.";
    Short "sasl.login.refresh.min.period.seconds" = "60", Any, Medium, PerBroker, Inapplicable:
        "The least time between two renewals of a token.";
    Double "sasl.login.refresh.window.factor" = "0.8", Any, Medium, PerBroker, Inapplicable:
        "Renew a token after this part of its life.";
    Double "sasl.login.refresh.window.jitter" = "0.05", Any, Medium, PerBroker, Inapplicable:
        "Chance part of the token's renewal time.";
    Long "sasl.login.retry.backoff.max.ms" = "10000", Any, Low, ReadOnly, Inapplicable:
        "The longest pause before the token provider is asked again.";
    Long "sasl.login.retry.backoff.ms" = "100", Any, Low, ReadOnly, Inapplicable:
        "The first such pause.";
    String "sasl.mechanism.controller.protocol" = "GSSAPI", Any, High, ReadOnly, Works:
        "How to log in to controllers; the listener's first mechanism if this is not set.";
    String "sasl.mechanism.inter.broker.protocol" = "GSSAPI", Any, Medium, PerBroker, Works:
        "How brokers log in to each other; the listener's first mechanism if this is not set.";
    Boolean "sasl.oauthbearer.allow.unverified.audience" = "false", Any, Medium, ReadOnly, Works:
        "Without `sasl.oauthbearer.expected.audience`, accept tokens that were issued for any service.";
    Boolean "sasl.oauthbearer.allow.unverified.issuer" = "false", Any, Medium, ReadOnly, Works:
        "Without `sasl.oauthbearer.expected.issuer`, accept tokens that name any issuer or none.";
    String "sasl.oauthbearer.assertion.algorithm" = "RS256", OneOfAnyCase(&["ES256", "RS256"]),
        Medium, ReadOnly, Later:
        "How assertions to the token provider are signed.";
    String "sasl.oauthbearer.assertion.claim.aud" = null, Any, Medium, ReadOnly, Later:
        "The audience that assertions name.";
    Int "sasl.oauthbearer.assertion.claim.exp.seconds" = "300", Between(0, 86400),
        Low, ReadOnly, Later:
        "How long assertions last.";
    String "sasl.oauthbearer.assertion.claim.iss" = null, Any, Medium, ReadOnly, Later:
        "The issuer that assertions name.";
    Boolean "sasl.oauthbearer.assertion.claim.jti.include" = "false", Any, Medium, ReadOnly, Later:
        "Give each assertion an id.";
    Int "sasl.oauthbearer.assertion.claim.nbf.seconds" = "60", Between(0, 3600),
        Low, ReadOnly, Later:
        "How far back assertions begin to hold.";
    String "sasl.oauthbearer.assertion.claim.sub" = null, Any, Medium, ReadOnly, Later:
        "The subject that assertions name.";
    String "sasl.oauthbearer.assertion.file" = null, Any, Medium, ReadOnly, Later:
        "A file with a ready-made assertion.";
    String "sasl.oauthbearer.assertion.private.key.file" = null, Any, Medium, ReadOnly, Later:
        "The key that assertions are signed with.";
    Password "sasl.oauthbearer.assertion.private.key.passphrase" = null, Any,
        Medium, ReadOnly, Later:
        "The password of that key.";
    String "sasl.oauthbearer.assertion.template.file" = null, Any, Medium, ReadOnly, Later:
        "A file with fixed parts of assertions.";
    String "sasl.oauthbearer.client.credentials.client.id" = null, Any, Medium, ReadOnly, Works:
        "The id to ask the token provider with.";
    Password "sasl.oauthbearer.client.credentials.client.secret" = null, Any,
        Medium, ReadOnly, Works:
        "The secret to ask the token provider with.";
    Int "sasl.oauthbearer.clock.skew.seconds" = "30", Any, Low, ReadOnly, Works:
        "How far clocks may differ when tokens are checked.";
    List "sasl.oauthbearer.expected.audience" = "", Any, High, ReadOnly, Works:
        "Audiences that a token may be for.";
    String "sasl.oauthbearer.expected.issuer" = null, Any, High, ReadOnly, Works:
        "The issuer that a token must name.";
    Long "sasl.oauthbearer.jwks.endpoint.refresh.ms" = "3600000", Any, Low, ReadOnly, Works:
        "How often the provider's keys are refreshed.";
    Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = "10000", Any, Low, ReadOnly, Works:
        "The longest pause before keys are fetched again.";
    Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = "100", Any, Low, ReadOnly, Works:
        "The first such pause.";
    String "sasl.oauthbearer.jwks.endpoint.url" = null, Any, Medium, ReadOnly, Works:
        "Where the provider's keys are.";
    Class "sasl.oauthbearer.jwt.retriever.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        Any,
        Medium, ReadOnly, Works:
        "A Java class that fetches tokens. Kafka's own are built in, and others are refused.";
    Class "sasl.oauthbearer.jwt.validator.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        Any,
        Medium, ReadOnly, Works:
        "A Java class that checks tokens. Kafka's own are built in, and others are refused.";
    String "sasl.oauthbearer.scope.claim.name" = "scope", Any, Low, ReadOnly, Inapplicable:
        "The name of the scope claim in tokens.";
    String "sasl.oauthbearer.scope" = null, Any, Medium, ReadOnly, Works:
        "The scope to ask the token provider for.";
    String "sasl.oauthbearer.sub.claim.name" = "sub", Any, Low, ReadOnly, Works:
        "The name of the subject claim in tokens.";
    String "sasl.oauthbearer.token.endpoint.url" = null, Any, Medium, ReadOnly, Works:
        "Where tokens are fetched.";
    Class "sasl.server.callback.handler.class" = null, Any, Medium, ReadOnly, Works:
        "A Java class that checks logins. Kafka's own are built in, and others are refused.";
    Int "sasl.server.max.receive.size" = "524288", Any, Medium, ReadOnly, Works:
        "The largest message of a login.";
    String "security.inter.broker.protocol" = "PLAINTEXT",
        OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        Medium, ReadOnly, Works:
        "The protocol between brokers, where no listener is named for it.";
    String "security.providers" = null, Any, Low, ReadOnly, Inapplicable:
        "Java classes.";
    Boolean "ssl.allow.dn.changes" = "false", Any, Low, ReadOnly, Works:
        "Let a new certificate carry another name.";
    Boolean "ssl.allow.san.changes" = "false", Any, Low, ReadOnly, Works:
        "Let a new certificate carry other alternative names.";
    List "ssl.cipher.suites" = "", Any, Medium, PerBroker, Works:
        "Ciphers that TLS may use; empty for all.";
    String "ssl.client.auth" = "none", OneOf(&["required", "requested", "none"]),
        Medium, PerBroker, Works:
        "Whether clients must, may or need not show a certificate.";
    List "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3", Any, Medium, PerBroker, Works:
        "Versions of TLS.";
    String "ssl.endpoint.identification.algorithm" = "https", Any, Low, PerBroker, Works:
        "How the name in another node's certificate is checked.";
    Class "ssl.engine.factory.class" = null, Any, Low, PerBroker, Inapplicable:
        "A Java class.";
    Password "ssl.key.password" = null, Any, Medium, PerBroker, Works:
        "The password of the private key.";
    String "ssl.keymanager.algorithm" = "SunX509", Any, Medium, PerBroker, Inapplicable:
        "Part of Java's TLS.";
    Password "ssl.keystore.certificate.chain" = null, Any, Medium, PerBroker, Works:
        "The certificates, as text.";
    Password "ssl.keystore.key" = null, Any, Medium, PerBroker, Works:
        "The private key, as text.";
    String "ssl.keystore.location" = null, Any, Medium, PerBroker, Works:
        "The file with certificates and key.";
    Password "ssl.keystore.password" = null, Any, Medium, PerBroker, Works:
        "The password of that file.";
    String "ssl.keystore.type" = "JKS", Any, Medium, PerBroker, Works:
        "The format of that file.";
    String "ssl.principal.mapping.rules" = "DEFAULT", Any, Low, ReadOnly, Works:
        "How names in certificates become user names.";
    String "ssl.protocol" = "TLSv1.3", Any, Medium, PerBroker, Works:
        "The version of TLS to begin with.";
    String "ssl.provider" = null, Any, Medium, PerBroker, Inapplicable:
        "Part of Java's TLS.";
    String "ssl.secure.random.implementation" = null, Any, Low, PerBroker, Inapplicable:
        "Part of Java's TLS.";
    String "ssl.trustmanager.algorithm" = "PKIX", Any, Medium, PerBroker, Inapplicable:
        "Part of Java's TLS.";
    Password "ssl.truststore.certificates" = null, Any, Medium, PerBroker, Works:
        "The trusted certificates, as text.";
    String "ssl.truststore.location" = null, Any, Medium, PerBroker, Works:
        "The file with trusted certificates.";
    Password "ssl.truststore.password" = null, Any, Medium, PerBroker, Works:
        "The password of that file.";
    String "ssl.truststore.type" = "JKS", Any, Medium, PerBroker, Works:
        "The format of that file.";
    String "super.users" = null, Any, Low, ReadOnly, Works, internal:
        "Principals that may do everything, separated by semicolons: `User:admin;User:CN=node`.";
}
