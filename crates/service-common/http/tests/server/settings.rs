//! Settings that a server takes and refuses.

use crate::support::*;
use headwater_http::{HttpSettings, Server};

#[test]
fn the_default_is_loopback_and_another_address_needs_a_decision() {
    let first = |lines: &str| settings(lines).unwrap().listeners()[0].to_string();
    assert_eq!(first("port=8082\nlisteners= "), "http://127.0.0.1:8082");
    assert_eq!(
        first("port=unused\nlisteners=http://[::1]:2 , http://localhost:3"),
        "http://[::1]:2"
    );
    let folder = tempfile::tempdir().unwrap();
    let users = format!("authentication.users.file={}", file(&folder, "u", "a: secret"));
    for host in ["0.0.0.0", "", "[::]", "registry.example"] {
        let listeners = format!("listeners=http://localhost:1,http://{host}:2");
        let error = settings(&format!("{listeners}\nauthentication.method=NONE")).unwrap_err();
        assert!(error.to_string().contains("authentication.method=OPEN"), "{error}");
        for decision in ["authentication.method=open", &users] {
            let taken = settings(&format!("{listeners}\n{decision}")).unwrap();
            assert!(!format!("{taken:?}").contains("secret"));
        }
    }
}

#[test]
fn a_refusal_names_its_setting() {
    let folder = tempfile::tempdir().unwrap();
    let users = format!("authentication.users.file={}", file(&folder, "u", "a: secret,guest"));
    let jaas = format!(
        "authentication.method=BASIC\njava.security.auth.login.config={}\nauthentication.realm",
        file(&folder, "jaas", "R { a.LdapLoginModule required bindPassword=\"secret\"; };")
    );
    for (lines, expected) in [
        ("listeners=localhost:8081", "write http://HOST:PORT"),
        ("listeners=http://a:secret@localhost:1", "write http://HOST:PORT"),
        ("port=65536", "port: '65536'"),
        ("idle.timeout.ms=0", "idle.timeout.ms: '0'"),
        ("max.request.header.size=8191", "from 8192"),
        ("max.buffered.body.size=1000", "max.buffered.body.size"),
        ("authentication.method=BEARER", "one of KAFKA, BASIC"),
        ("authentication.method=BASIC", "authentication.users.file"),
        ("authentication.users.file=/no/such/file", "/no/such/file"),
        (&format!("{users}\nauthentication.method=NONE"), "remove one"),
        (&format!("{users}\nauthentication.roles=admin"), "nobody could log in"),
        (&format!("{users}\nauthentication.skip.paths=*.json"), "/PATH/*"),
        (&format!("{jaas}=R"), "PropertyFileLoginModule"),
        (&format!("{jaas}=Other"), "no section Other"),
        ("resource.extension.class=a.B", "resource.extension.class"),
        ("rest.servlet.initializor.classes=a.B", "rest.servlet.initializor.classes"),
        ("csrf.prevention.enable=true", "csrf.prevention.enable"),
        ("listener.name.a.ssl.key.password=secret", "listener.name.a.ssl.key.password"),
        ("listener.name.a.authentication.roles=", "listener.name.a.authentication.roles"),
        ("ssl.client.auth=true", "no listener uses TLS"),
        ("ssl.client.authentication=yes", "REQUIRED"),
        ("listeners=https://localhost:0", "ssl.keystore.location"),
        ("listeners=https://localhost:0\nssl.client.auth=true", "ssl.truststore.location"),
    ] {
        let error = settings(lines).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("secret"), "{lines}: {error}");
    }
    let harmless = "resource.extension.class=\ndos.filter.enabled=false\nserver.connection.limit=0";
    assert!(settings(harmless).is_ok());
    assert!(HttpSettings::knows("debug") && !HttpSettings::knows("kafkastore.topic"));
}

#[tokio::test]
async fn peers_are_told_the_real_port() {
    let server = Server::bind(settings("listeners=http://localhost:0").unwrap()).await.unwrap();
    let port = server.urls()[0].port;
    assert_ne!(port, 0);
    assert_eq!(server.advertised(None, None).to_string(), format!("http://localhost:{port}"));
    let named = server.advertised(Some("::1"), Some("https"));
    assert_eq!(named.to_string(), format!("http://[::1]:{port}"));
}
