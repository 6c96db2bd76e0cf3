//! Confluent's settings.

use crate::{broker, call, config, get, schema, start};
use serde_json::json;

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

/// The round `registry` checks that franz-go gets the old code without the setting.
#[tokio::test(flavor = "multi_thread")]
async fn a_setting_keeps_the_old_code_of_an_incompatible_schema() {
    let broker = broker();
    for (compatibility, code) in [("confluent", 40901), ("0.1.1", 409)] {
        let registry = start(&broker, &[("api.compatibility", compatibility)]).await.unwrap();
        let register = "POST /subjects/a/versions";
        assert_eq!(call(&registry, register, schema("A")).await.0, 200);
        let (status, answer) = call(&registry, register, schema("B")).await;
        assert_eq!((status, &answer["error_code"]), (409, &json!(code)), "{answer}");
        registry.shutdown().await;
    }
}
