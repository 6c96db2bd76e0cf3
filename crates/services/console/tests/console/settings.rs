//! The settings that guard a console.

use crate::support::settings;
use headwater_console::{ConfigError, ConsoleConfig};

const EXPOSED: &str = "listeners=http://0.0.0.0:9021";
const SASL: &str = "client.security.protocol=SASL_PLAINTEXT client.sasl.mechanism=PLAIN";

fn read(lines: &str) -> Result<ConsoleConfig, ConfigError> {
    ConsoleConfig::from_properties(settings(lines))
}

fn refusal(settings: &str) -> String {
    read(settings).unwrap_err().to_string()
}

#[test]
fn without_a_login_it_serves_loopback_only() {
    assert!(read("listeners=http://127.0.0.1:9021").is_ok());
    assert!(read(&format!("{EXPOSED} {SASL}")).is_ok());
    assert!(refusal(EXPOSED).contains("log in with their Kafka credentials"));
    assert!(refusal(&format!("{EXPOSED} authentication.method=open")).contains("loopback only"));
    // Everybody would act with the console's own login.
    let own = format!("{EXPOSED} {SASL} client.sasl.username=console client.sasl.password=secret");
    assert!(refusal(&own).contains("asks for no login"));
}

#[test]
fn a_misspelt_protection_refuses_the_start() {
    let readonly = "the console has no setting readonly; did you mean read.only?";
    assert_eq!(refusal("readonly=true"), readonly);
    for name in [
        "read.onli",
        "atuhentication.method",
        "service.topic",
        "ssl.clientauth",
        "sql.basic.auth.userinfo",
        "dos.filter.enable",
    ] {
        assert!(
            refusal(&format!("{name}=a")).contains(&format!("has no setting {name}")),
            "{name}"
        );
    }
    assert!(read("colour=blue").is_ok());
    assert_eq!(refusal("read.only=yes"), "read.only: 'yes' is not one of true, false");
    assert!(refusal("read.only=").contains("read.only is empty"));
    assert!(
        refusal(&format!("{SASL} client.sasl.mechanism=OAUTHBEARER")).contains("must name PLAIN")
    );
    assert!(refusal(&format!("{SASL},SCRAM")).contains("not supported"));
    assert!(refusal("security.protocol=SASL_SSL").contains("put client. in front"));
    assert!(
        refusal("connect.url=http://localhost connect.ssl.truststore.location=x").contains("https")
    );
}

#[test]
fn an_error_shows_no_password() {
    assert!(!refusal("sql.url=http://alice:secret@localhost").contains("secret"));
}

const TWO: &str =
    "clusters.a.bootstrap.servers=localhost:1 clusters.b.bootstrap.servers=localhost:2";
const SSO: &str =
    "oidc.issuer.url=https://localhost:1 oidc.client.id=console public.url=https://localhost:2";

#[test]
fn only_a_security_setting_of_one_cluster_stops_the_console() {
    for harmless in ["b.bootstrap.servers=", "b.client.request.timeout.ms=soon", "c.sql.url=a,b"] {
        let (given, mut warnings) = (settings(&format!("{TWO} clusters.{harmless}")), Vec::new());
        ConsoleConfig::read(&given, &mut warnings).unwrap();
        assert!(warnings.iter().any(|it| it.to_string().contains("disabled")), "{harmless}");
    }
    for fatal in [
        "client.security.protocol=TLS",
        "read.only=yes",
        "readonly=true",
        "authorization.enabled=no",
        "authentication.method=BASIC",
        "oidc.client.id=console",
        "sql.url=http://localhost clusters.b.sql.ssl.truststore.location=x",
    ] {
        // Another error must not hide it.
        for other in ["", "clusters.b.bootstrap.servers="] {
            let error = refusal(&format!("{TWO} {other} clusters.b.{fatal}"));
            assert!(error.starts_with("cluster b: "), "{fatal}: {error}");
        }
    }
}

#[test]
fn each_setting_belongs_to_one_cluster() {
    assert!(read(&format!("{TWO} bootstrap.servers=localhost:3 {SASL}")).is_ok());
    assert!(refusal(&format!("{TWO} {SASL}")).contains("belongs to no cluster"));
    assert!(refusal(&format!("{TWO} default.cluster=c")).contains("no cluster has the name c"));
    let twice = format!("{TWO} default.cluster=a bootstrap.servers=localhost:3");
    assert!(refusal(&twice).contains("set only one of"));
    assert!(
        refusal("clusters.a/b.bootstrap.servers=localhost:1").contains("cannot name a cluster")
    );
}

#[test]
fn an_exposed_console_needs_a_login_for_each_cluster() {
    let mixed = format!("{EXPOSED} {TWO} bootstrap.servers=localhost:3 {SASL}");
    assert!(refusal(&mixed).contains("asks for no login"));
    assert!(read(&format!("{mixed} {SSO}")).is_ok());
}

#[test]
fn a_login_setting_that_cannot_be_honoured_stops_the_console() {
    for (lines, expected) in [
        (SASL, "oidc.* has no effect"),
        ("public.url=", "single sign-on needs"),
        ("oidc.issuer.url=http://login.example", "Only a provider on loopback"),
        ("oidc.principal.prefix=", "oidc.principal.prefix is empty"),
        ("oidc.allowed.users=", "oidc.allowed.users is empty"),
        ("oidc.allowed.users=oidc:a,b", "write b as oidc:b"),
        ("oidc.allowed.users=User:oidc:a", "write User:oidc:a as oidc:a"),
        ("oidc.allowed.users=oidc:*", "list each user"),
        ("oidc.principal.clam=email", "did you mean oidc.principal.claim?"),
        ("oidc.ssl.truststore.location=missing.pem", "oidc.ssl.*"),
        ("session.keys=too-short", "at least 32 characters"),
        ("session.keys.file=missing.key", "session.keys.file: missing.key"),
    ] {
        let error = refusal(&format!("{SSO} {lines}"));
        assert!(error.contains(expected) && !error.contains("too-short"), "{error}");
    }
}
