//! The settings that guard a console.

use headwater_console::{ConfigError, ConsoleConfig};

const EXPOSED: &str = "listeners=http://0.0.0.0:9021";
const SASL: &str = "client.security.protocol=SASL_PLAINTEXT client.sasl.mechanism=PLAIN";

fn read(settings: &str) -> Result<ConsoleConfig, ConfigError> {
    ConsoleConfig::from_properties(crate::support::settings(settings))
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
