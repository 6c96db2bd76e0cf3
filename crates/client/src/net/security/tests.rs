//! Tests of parsing the TLS and SASL settings. The tests that need brokers are in `headwater-client-tests`.

use super::*;
use crate::ClientConfig;

const PLAIN: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";

#[test]
fn an_error_names_the_unusable_setting_but_not_its_secret() {
    for (before, line, named) in [
        ("", "security.protocol=", "must be PLAINTEXT"),
        ("", "security.protocol=SSL sasl.password=hunter2", "must be PLAINTEXT"),
        ("", "sasl.password=hunter2", "set security.protocol"),
        ("", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism is missing"),
        ("security.protocol=SASL_PLAINTEXT\n", "sasl.mechanism=GSSAPI", "GSSAPI"),
        ("security.protocol=SASL_PLAINTEXT\n", "sasl.mechanism=AWS_MSK_IAM", "AWS_MSK_IAM"),
        (PLAIN, "sasl.mechanism=hunter2", "sasl.mechanism has two values, in lines 2 and 3"),
        (PLAIN, "sasl.password=hunter2", "needs sasl.username"),
        (PLAIN, "sasl.pasword=hunter2", "did you mean sasl.password?"),
        (PLAIN, "sasl.jaas.config=a.B required password=\"hunter2", "sasl.jaas.config"),
        (PLAIN, "sasl.jaas.config=a.B required password=\"hunter2\";", "a.B"),
        (PLAIN, "sasl.client.callback.handler.class=a.B", "a.B"),
        (PLAIN, "enable.ssl.certificate.verification=false", "ssl.ca.location"),
        (PLAIN, "ssl.crl.location=list.pem", "revocation"),
        #[cfg(feature = "tls")]
        ("security.protocol=SSL\n", "ssl.ca.location=missing.pem", "ssl.ca.location"),
        #[cfg(not(feature = "tls"))]
        ("", "security.protocol=SSL", "feature `tls`"),
    ] {
        let error = format!("{before}{line}").parse::<Security>().unwrap_err().to_string();
        assert!(error.contains(named) && !error.contains("hunter2"), "{line}: {error}");
    }
}

#[tokio::test]
async fn the_names_of_java_and_of_librdkafka_give_the_same_login() {
    let java = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n username='$a' password=\"b=;c\";";
    let librdkafka = "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=$a\nsasl.password=b=;c";
    for text in [&format!("{PLAIN}{java}"), librdkafka] {
        let security: Security = text.parse().unwrap();
        let mut login = security.begin_login().await.unwrap().unwrap();
        assert_eq!(login.step(&[]).unwrap().unwrap().expose(), b"\0$a\0b=;c");
        assert_eq!(format!("{security:?}"), "Security { protocol: \"SASL_PLAINTEXT\", .. }");
    }
}

#[test]
fn unknown_settings_are_ignored_unless_security_related_or_misspelt() {
    let takes =
        |name| Security::with_config([(name, "a:1")], ClientConfig::from_properties).is_ok();
    for name in [
        "acks",
        "session.timeout.ms",
        "basic.auth.user.info",
        "schema.registry.ssl.key.password",
        "metadata.broker.list",
    ] {
        assert!(takes(name), "{name}");
    }
    for name in
        ["securty.protocol", "producer.security.protocol", "SASL_MECHANISM", "bootstrap.server"]
    {
        assert!(!takes(name), "{name}");
    }
}
