//! The proxy's link to the registry, and the caller's permissions on subjects.

use crate::secured::*;
use crate::support::*;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::acl::Operation::{Describe, Read, Write};
use headwater_harness::wait::until;
use headwater_registry::{Registry, RegistryConfig};
use headwater_registry_client::{
    Config, Definition, Deleted, Deletion, Reference, RegistryClient, SchemaType, Version,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn record(name: &str, field_type: &str) -> Definition {
    let fields = [json!({"name": "a", "type": field_type})];
    let text = json!({"type": "record", "name": name, "fields": fields});
    Definition::new(SchemaType::Avro, text.to_string())
}

/// Produces one value to `t` with version 3, and gives its report.
async fn produce(site: &Site, mut value: Value) -> Value {
    value.as_object_mut().unwrap().entry("data").or_insert(json!({"a": 1}));
    site.lines("POST", "~/topics/t/records", &json!({"value": value}).to_string()).await.remove(0)
}

async fn assert_denied(site: &Site, value: Value, part: &str) {
    assert_denial((403, produce(site, value).await), part);
}

#[tokio::test]
async fn a_schema_needs_the_permission_on_its_subject() {
    let server = headwater_registry::testing::start().await.unwrap();
    let registry = RegistryClient::new(&server.url()).unwrap();
    let secret = registry.register("secret-value", &record("Secret", "int")).await.unwrap();
    let referrer =
        record("Outer", "Secret").with_references([Reference::new("Secret", "secret-value", 1)]);
    let referrer = registry.register("t-Outer", &referrer).await.unwrap();
    // The records of a soft-deleted version stay readable.
    registry.delete_subject("t-Outer", Deletion::Soft).await.unwrap();
    let mut alias = Config::default();
    alias.others.insert("alias".to_owned(), "secret-value".into());
    registry.set_config(Some("t-alias"), &alias).await.unwrap();

    let mut site = Secured::start(&[("schema.registry.url", &server.url())]).await;
    let text = record("Own", "int").schema;
    let by_id = json!({"schema_id": secret, "subject": "secret-value"});
    let by_version = json!({"subject": "secret-value", "schema_version": 1});
    let by_name = json!({"type": "AVRO", "schema": text, "subject_name_strategy": "RECORD_NAME"});
    // Another caller fills the caches.
    for value in [&by_id, &by_version, &by_name] {
        assert_eq!(produce(&site, value.clone()).await["error_code"], 200);
    }
    site.grant(&[(Write, topic("t")), (Read, topic("t")), (Read, group("g"))]).await;
    site.log_in("ada");
    assert_eq!(produce(&site, json!({"type": "AVRO", "schema": text})).await["error_code"], 200);
    let (to_read, to_write) = ("DESCRIBE on the topic secret", "WRITE on the topic secret");
    for (value, part) in [
        (by_id.clone(), "a subject that holds the schema"),
        (by_version.clone(), to_read),
        (by_name, "WRITE on the topic Own"),
        (json!({"subject": "t-alias"}), "a subject that holds the schema"),
        (json!({"type": "AVRO", "schema": text, "subject": "secret-value"}), to_write),
        (json!({"type": "AVRO", "schema": text, "subject": "t-alias"}), to_write),
        (
            json!({"type": "AVRO", "schema": text, "subject": ":.::.b:secret-value"}),
            "topic secret,",
        ),
        (json!({"subject": ":.::.b:secret-value"}), to_read),
    ] {
        assert_denied(&site, value, part).await;
    }
    let body = json!({"value_schema_id": secret, "records": [{"value": {"a": 1}}]});
    assert_denial(site.produce("/topics/t", "avro", body).await, "holds the schema");
    assert_eq!(registry.versions("secret-value", Deleted::Included).await.unwrap(), [1]);

    // The first two records have the hidden schema's id, and the last one has its GUID.
    let found = registry.version("secret-value", Version::Latest, Deleted::Hidden).await.unwrap();
    let guid = u128::from_str_radix(&found.guid.unwrap().replace('-', ""), 16).unwrap();
    let framed = BASE64_STANDARD.encode([&[1][..], &guid.to_be_bytes(), &[2]].concat());
    assert_eq!(produce(&site, json!({"type": "BINARY", "data": framed})).await["error_code"], 200);
    let types = async || column(&site.lines("GET", "~/topics/t/records", "").await, "/value/type");
    assert_eq!(types().await, json!(["BINARY", "BINARY", "AVRO", "AVRO", "BINARY"]));
    let one = site.assigned(json!({"format": "avro"}), "t").await;
    site.denies("GET", &format!("{one}/records?timeout=60000"), Value::Null, "t-0 at offset 0")
        .await;

    site.grant(&[(Describe, topic("secret"))]).await;
    assert_eq!(types().await, json!(["AVRO", "AVRO", "AVRO", "AVRO", "AVRO"]));
    assert_eq!(site.fetch(&one, "", 5).await[0]["value"], json!({"a": 1}));
    for value in [&by_id, &by_version] {
        assert_eq!(produce(&site, value.clone()).await["error_code"], 200);
    }
    site.revoke(Describe, topic("secret")).await;
    assert_denied(&site, by_id, "holds the schema").await;
    assert_denied(&site, by_version, to_read).await;

    // A readable schema may refer to a hidden one.
    let nested = json!({"schema_id": referrer, "data": {"a": {"a": 1}}});
    assert_eq!(produce(&site, nested).await["error_code"], 200);
}

#[tokio::test]
async fn the_proxy_starts_before_a_registry_with_tls_and_a_login() {
    let security = TestSecurity::new().tls();
    let pem: BTreeMap<_, _> = security.settings().collect();
    let file = |name: &str, text: &str| {
        let path = format!("{}/rest-{}-{name}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
        std::fs::write(&path, text).unwrap();
        path
    };
    let keys = [pem["ssl.keystore.key"], pem["ssl.keystore.certificate.chain"]].join("\n");
    let (keys, trust) = (file("keys", &keys), file("trust", pem["ssl.truststore.certificates"]));
    let users = file("users", "proxy: its-password");
    let tls: [(&str, &str); 4] = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keys),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &trust),
    ];
    // These sockets hold their ports, and accept no connection.
    let [down, late] = [(); 2].map(|()| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        (format!("https://{}", socket.local_addr().unwrap()), socket)
    });

    let broker = TestBroker::start_with([("group.initial.rebalance.delay.ms", "0")]);
    let mut settings = properties(&[
        ("bootstrap.servers", broker.bootstrap()),
        ("schema.registry.url", &format!("{},{}", down.0, late.0)),
        ("schema.registry.basic.auth.credentials.source", "USER_INFO"),
        ("schema.registry.basic.auth.user.info", "proxy:its-password"),
        ("schema.registry.max.retries", "0"),
    ]);
    settings.extend(tls.map(|(name, value)| (format!("schema.registry.{name}"), value.to_owned())));
    let site = Site::with(settings, Vec::new()).await;
    site.create("t", 1).await;
    let value = json!({"type": "AVRO", "schema": record("Own", "int").schema});
    assert_eq!(produce(&site, value.clone()).await["error_code"], 40801);

    let mut settings = properties(&[
        ("kafkastore.bootstrap.servers", broker.bootstrap()),
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
        ("listeners", &late.0),
        ("inter.instance.protocol", "https"),
        ("ssl.client.authentication", "REQUIRED"),
        ("authentication.users.file", &users),
    ]);
    settings.extend(properties(&tls));
    let config = RegistryConfig::from_properties(settings).unwrap();
    drop(late);
    let registry = Registry::start(config).await.unwrap();
    until(async || (produce(&site, value.clone()).await["error_code"] == 200).then_some(())).await;
    registry.shutdown().await;
    for path in [keys, trust, users] {
        std::fs::remove_file(path).unwrap();
    }
}
