//! Tests the security settings: listeners, config providers, container image variables, the JAAS file, and the settings
//! that are rejected.

use super::{Broker, overrides};
use crate::config::{Layers, ServerConfig, TableRules, describe_broker};
use crate::decide::ConfigRules;
use crate::image::{ConfigResource, ConfigResourceKind};
use headwater_security::jaas;
use proptest::prelude::*;
use std::io;

const PROVIDERS: &str = "config.providers=file,dir,env
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths=/etc/kafka
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=MY_.*
listeners=SSL://h:1
";

fn files(path: &str) -> io::Result<Vec<u8>> {
    let text = match path {
        "/site" => "\u{feff}key=hunter1\r\ncount=7\r\n",
        "/etc/kafka/secrets/word" => "hunter2\r\n\n",
        "/jaas" => {
            "KafkaServer { a.B required k=\"${word}\"; };\nin.KafkaServer { c.D required; };"
        }
        "/opt/bitnami/kafka/config/certs/kafka.keystore.jks" => "",
        "/bitnami/kafka/config/certs/kafka.keystore.key" => "hunter key",
        "/bitnami/kafka/config/certs/kafka.truststore.pem" => "",
        _ => return Err(io::ErrorKind::NotFound.into()),
    };
    Ok(text.into())
}

/// Builds a node's config from a properties file and `NAME=VALUE` environment lines. Every test password begins with
/// `hunter`, and must not appear in any output.
fn build(file: &str, variables: &str) -> Result<ServerConfig, String> {
    let variables = variables.lines().filter_map(|line| line.trim().split_once('='));
    let builder = ServerConfig::builder().files(files).properties("f", file).unwrap();
    let builder = builder.kafka_environment(variables.map(|(a, b)| (a.to_owned(), b.to_owned())));
    let outcome = builder.clone().build().map_err(|error| error.to_string());
    let shown = outcome
        .as_ref()
        .map(|one| (one, one.listeners_in_use(), describe_broker(Layers::at_start(one))));
    assert!(!format!("{builder:?} {shown:?}").contains("hunter"), "{file}");
    outcome
}

#[track_caller]
fn assert_refused(file: &str, variables: &str, expected: &str) {
    let error = build(file, variables).expect_err(expected);
    assert!(error.contains(expected), "{error}");
}

#[test]
fn a_listeners_own_setting_wins_and_only_stores_and_limits_are_dynamic() {
    let broker = Broker::new(&[
        ("listeners", "SSL://h:1,SASL_SSL://h:2"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.location", "/all"),
        ("listener.name.SSL.ssl.keystore.type", " PEM "),
    ])
    .own(&[
        ("listener.name.ssl.ssl.keystore.location", "/new"),
        ("listener.name.ssl.ssl.key.password", "hunter"),
        ("listener.name.ssl.ssl.client.auth", "none"),
    ]);
    let of = |listener| {
        let settings = broker.layers().listener(listener);
        ["ssl.keystore.location", "ssl.keystore.type", "ssl.client.auth"]
            .map(|name| settings.get(name).unwrap_or_default())
    };
    assert_eq!(of("SSL"), ["/new", "PEM", "required"]);
    assert_eq!(of("SASL_SSL"), ["/all", "", ""]);
    assert!(broker.server.doubts[0].text.ends_with("listener.name.sasl_ssl.ssl.client.auth"));
    assert!(!format!("{:?}", broker.layers()).contains("hunter"));
}

#[test]
fn providers_resolve_references_or_fail_startup() {
    let with = |value| {
        format!("{PROVIDERS}num.partitions=${{file:/site:count}}\nssl.key.password={value}")
    };
    let all = with("${file:/site:key} ${dir:/etc/kafka/secrets:word} ${env:MY_WORD} ${x} ${");
    let server = build(&all, "MY_WORD=hunter3").unwrap();
    assert_eq!(server.setting("ssl.key.password").unwrap(), "hunter1 hunter2 hunter3 ${x} ${");
    assert_eq!(server.setting("num.partitions").unwrap(), "7");
    assert_eq!(server.warnings, []);
    for (value, expected) in [
        ("${file:/site:other}", "f:9: ssl.key.password: the file /site has no key other"),
        ("${file:/none:key}", "the file /none cannot be read"),
        ("${file:key}", "expected ${PROVIDER:PATH:KEY}"),
        ("${dir:/etc/kafka:../../site}", "allowed.paths"),
        ("${dir:/etc/kafka2:word}", "allowed.paths"),
        ("${env:MY_OTHER}", "MY_OTHER is not set"),
        ("${env:NOT_MY_WORD}", "allowlist.pattern"),
        ("${vault:word}", "config.providers does not list"),
    ] {
        assert_refused(&with(value), "NOT_MY_WORD=hunter", expected);
    }
}

#[test]
fn a_secured_node_rejects_a_security_setting_that_it_cannot_honour() {
    for (line, expected) in [
        (
            "config.providers=k\nconfig.providers.k.class=io.strimzi.Secrets",
            "is io.strimzi.Secrets",
        ),
        ("authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer", "StandardAuthorizer"),
        ("principal.builder.class=a.B", "ssl.principal.mapping.rules"),
        ("listener.name.ssl.ssl.engine.factory.class=a.B", "needs Java"),
        ("listener.name.ssl.ssl.client.auth=yes", "must be one of"),
        ("listener.name.sll.ssl.client.auth=required", "names no listener"),
        ("listener.name.ssl.client.auth=required", "clients would need no certificate"),
        ("security.inter.broker.protocol=SASL_SSL", "no listener in advertised.listeners"),
    ] {
        assert_refused(&format!("listeners=SSL://h:1\n{line}"), "", expected);
    }
    let usual = "listeners=SSL://h:1\nssl.secure.random.implementation=SHA1PRNG\nssl.keymanager.algorithm=PKIX\n\
                 ssl.truststore.password=\nssl.endpoint.identification.algorithm= \nssl.keystor.password=hunter";
    build(usual, "").unwrap();
}

#[test]
fn an_unsecured_node_starts_with_leftover_security_settings() {
    let variables =
        "KAFKA_OPTS=-Djava.security.auth.login.config=/none\nKAFKA_SSL_KEY_CREDENTIALS=none";
    build("ssl.provider=other\nssl.key.password=${file:/a:b}", variables).unwrap();
    let lints = build("ssl.keystore.location=/a\nsuper.users=User:a", "").unwrap().doubts;
    assert!(lints[0].text.contains("none of the listeners uses TLS"));
    assert!(lints[1].text.ends_with("every client may do everything"));
}

#[test]
fn a_running_broker_accepts_new_key_stores_but_no_other_security_setting() {
    let broker = ConfigResource { kind: ConfigResourceKind::Broker, name: "1".into() };
    let takes = |pair| {
        TableRules::default().validate(&broker, &overrides(&[pair]), &overrides(&[])).is_ok()
    };
    assert!(takes(("listener.name.a.ssl.keystore.location", "/a")));
    assert!(!takes(("listener.name.a.ssl.keystore.password", "${file:/a:b}")));
    assert!(!takes(("listener.name.a.ssl.client.auth", "required")));
    assert!(!takes(("listener.name.a.plain.sasl.jaas.config", "a.B required;")));
    assert!(!takes(("listeners", "SSL://h:1")));
    assert!(!takes(("super.users", "User:a")));
}

#[test]
fn the_jaas_file_comes_from_the_options_of_java() {
    let (file, options) =
        ("listeners=SASL_PLAINTEXT://h:1", "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config");
    for path in ["=/jaas", "==/jaas", "=\"/jaas\"", "=file:/jaas"] {
        let server = build(file, &format!("{options}{path} -Dword=hunter\\2")).unwrap();
        assert_eq!(server.jaas_modules("OUT")[0].option("k"), Some("hunter\\2"));
        assert_eq!(server.jaas_modules("IN")[0].class(), "c.D");
    }
    assert_refused(file, &format!("{options}=/none"), "/none cannot be read");
    assert_refused(file, &format!("{options}=/site"), "the JAAS file /site");
}

#[test]
fn apaches_variables_name_files_in_the_secrets_directory() {
    let variables =
        "KAFKA_LISTENERS=SSL://h:1\nKAFKA_SSL_KEYSTORE_FILENAME=a.jks\nKAFKA_SSL_KEY_CREDENTIALS";
    let server = build("", &format!("{variables}=word")).unwrap();
    assert_eq!(server.setting("ssl.keystore.location").unwrap(), "/etc/kafka/secrets/a.jks");
    assert_eq!(server.setting("ssl.key.password").unwrap(), "hunter2");
    assert_eq!(server.warnings, []);
    assert_refused(
        "",
        &format!("{variables}=hunter2"),
        "the file that KAFKA_SSL_KEY_CREDENTIALS names",
    );
}

#[test]
fn bitnamis_variables_give_stores_and_demand_a_choice_about_client_certificates() {
    let base =
        "KAFKA_CFG_LISTENERS=SSL://h:1\nKAFKA_CERTIFICATE_PASSWORD_FILE=/etc/kafka/secrets/word\n";
    assert_refused("", base, "set KAFKA_TLS_CLIENT_AUTH");
    assert_refused("", &format!("{base}KAFKA_TLS_CLIENT_AUTH=yes"), "must be one of");
    let with = |more| build("", &format!("{base}{more}")).unwrap().listener_settings("SSL");
    let jks = with("KAFKA_TLS_CLIENT_AUTH=none\nKAFKA_TLS_SSL_CLIENT_AUTH=required");
    assert_eq!(jks.get("ssl.client.auth").unwrap(), "required");
    assert_eq!(jks.get("ssl.keystore.password").unwrap(), "hunter2");
    assert!(jks.get("ssl.keystore.location").unwrap().starts_with("/opt/bitnami"));
    let pem = with("KAFKA_TLS_CLIENT_AUTH=none\nKAFKA_TLS_TYPE=PEM");
    assert_eq!(pem.get("ssl.keystore.key").unwrap(), "hunter key");
    assert!(pem.get("ssl.truststore.location").unwrap().ends_with("truststore.pem"));
    assert_eq!(pem.get("ssl.keystore.password"), None);
}

#[test]
fn bitnamis_clients_cannot_log_in_to_the_controller() {
    let base = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://h:1,C://h:2
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SASL_PLAINTEXT:SASL_PLAINTEXT,C:SASL_PLAINTEXT
        KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_MAX_CONNECTIONS=5
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES=C
        KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@h:2
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
        KAFKA_CLIENT_USERS=a,b@c
        KAFKA_CLIENT_PASSWORDS=hunter1";
    assert_refused("", base, "one password for each");
    assert_refused("", &format!("{base};hunter2"), "set KAFKA_CONTROLLER_PASSWORD");
    let server =
        build("", &format!("{base};hunter\"2\nKAFKA_CONTROLLER_PASSWORD=hunter3")).unwrap();
    let [clients, controllers] = ["SASL_PLAINTEXT", "C"].map(|name| {
        jaas::parse_line(&server.listener_settings(name).get("plain.sasl.jaas.config").unwrap())
            .unwrap()
            .remove(0)
    });
    assert_eq!(clients.option("user_b@c"), Some("hunter\"2"));
    assert_eq!(controllers.option("user_controller_user"), Some("hunter3"));
    assert_eq!(controllers.option("user_a"), None);
    assert_eq!(server.first_users.len(), 4, "two users for each SCRAM mechanism");
    assert_eq!(server.listener_settings("SASL_PLAINTEXT").own("max.connections").unwrap(), "5");
}

#[test]
fn a_key_without_backslashes_is_refused_and_not_shown_as_unknown_names() {
    let file = "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nhunter\n-----END PRIVATE KEY-----";
    let builder = ServerConfig::builder().strict(true).properties("f", file).unwrap();
    let errors = format!("{:?}", builder.build_or_errors().unwrap_err());
    assert!(errors.contains("f:3: a private key spans") && !errors.contains("hunter"), "{errors}");
}

proptest! {
    #[test]
    fn no_reference_panics_or_shows_a_secret(value in "(\\$\\{|\\}|:|file|dir|env|/site|key|é){0,12}") {
        let outcome = build(&format!("{PROVIDERS}ssl.key.password={value}"), "");
        prop_assert!(value.contains("${") || outcome.unwrap().setting("ssl.key.password") == Some(value), "changed");
    }
}
