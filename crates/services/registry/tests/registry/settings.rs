//! Confluent's settings.

use crate::{broker, call, config, get, schema, start};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;

#[test]
fn a_setting_that_cannot_be_honoured_refuses_the_start_by_its_name() {
    for (name, value) in [
        ("schema.compatibility.level", "sideways"),
        ("leader.eligibility", "yes"),
        ("kafkastore.topic.replication.factor", "0"),
        ("kafkastore.fencing", "maybe"),
        ("schema.id.min", "0"),
        ("schema.id.min", "2000000001"),
        ("kafkastore.connection.url", "zookeeper:2181"),
        ("kafkastore.bootstrap.servers", "SSL://127.0.0.1:9093"),
        ("kafkagroup.heartbeat.interval.ms", "10000"),
        ("inter.instance.protocol", "https"),
        ("metadata.encoder.secret", "hunter2"),
        ("resource.extension.class", "io.confluent.dekregistry.DekRegistryResourceExtension,a.B"),
    ] {
        let error = config(&[(name, value)]).unwrap_err();
        assert!(error.contains(name) && !error.contains("hunter2"), "{error}");
    }
    assert!(config(&[("metadata.encoder.secret", "")]).is_ok());
    assert!(config(&[("kafkastore.sasl.jaas.config", "x")]).is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_confluents_registry_works() {
    let broker = broker();
    let brokers = format!("PLAINTEXT://{}, SSL://127.0.0.1:1", broker.bootstrap());
    let settings = [
        ("kafkastore.bootstrap.servers", brokers.as_str()),
        ("kafkastore.topic", "schemas"),
        ("kafkastore.timeout.ms", "500"),
        ("avro.compatibility.level", "full_transitive"),
        ("mode.mutability", "FALSE"),
        ("schema.registry.group.id", "registries"),
        ("debug", "false"),
        ("metadata.encoder.secret", "REPLACE_ME_WITH_HIGH_ENTROPY_STRING"),
        ("resource.extension.class", "io.confluent.dekregistry.DekRegistryResourceExtension"),
    ];
    let registry = start(&broker, &settings).await.unwrap();
    assert_eq!(get(&registry, "/config").await.1, json!({"compatibilityLevel": "FULL_TRANSITIVE"}));
    assert_eq!(call(&registry, "PUT /mode", json!({"mode": "READONLY"})).await.0, 422);
    let clusters = get(&registry, "/v1/metadata/id").await.1["scope"]["clusters"].clone();
    assert_eq!(clusters["schema-registry-cluster"], "registries");
}

#[test]
fn the_error_codes_of_another_release_are_refused_with_the_upgrade_step() {
    let read = |value: &str| {
        let settings = [("api.compatibility".to_owned(), value.to_owned())];
        headwater_registry::RegistryConfig::from_properties(settings.into())
    };
    let error = read("0.1.1").unwrap_err().to_string();
    assert!(error.contains("check for the HTTP status 409"), "{error}");
    read("confluent").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_franz_go_gets_the_code_409_for_an_incompatible_schema() {
    let broker = broker();
    let registry = start(&broker, &[]).await.unwrap();
    let register = "POST /subjects/a/versions";
    assert_eq!(call(&registry, register, schema("A")).await.0, 200);
    for (agent, code) in [("curl/8", 40901), ("franz-go", 409)] {
        // Our HTTP client would send its own name first.
        let (url, body) = (registry.url(), schema("B").to_string());
        let address = url.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).unwrap();
        write!(
            stream,
            "{register} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: {agent}\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        let response = std::io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 409"), "{response}");
        assert!(response.contains(&format!(r#""error_code":{code},"#)), "{response}");
    }
}
