//! The broker's schema validation, with a real registry and a real producer.

use crate::support::*;
use headwater_consumer::AdminClient;
use headwater_consumer::client::admin::{CreateTopics, NewTopic};
use headwater_producer::{Header, Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use tempfile::TempDir;

const STRATEGY: &str = "confluent.value.subject.name.strategy";
const PACKAGE: &str = "io.confluent.kafka.serializers.subject";

/// Gives the bytes that name the schema: by its id, and by its GUID.
fn register(registry: &str, subject: &str, record: &str) -> [Vec<u8>; 2] {
    let schema = json!({"type": "record", "name": record, "fields": []}).to_string();
    let path = format!("POST /subjects/{subject}/versions");
    let (_, answer) = ask(registry, &path, "", &json!({"schema": schema}).to_string());
    let answer: Value = serde_json::from_str(&answer).unwrap();
    let id = i32::try_from(answer["id"].as_i64().unwrap()).unwrap();
    let guid =
        u128::from_str_radix(&answer["guid"].as_str().unwrap().replace('-', ""), 16).unwrap();
    [[&[0][..], &id.to_be_bytes()].concat(), [&[1][..], &guid.to_be_bytes()].concat()]
}

async fn create(broker: &str, topic: &str, strategy: &str) {
    let admin = AdminClient::from_properties([("bootstrap.servers", broker)]).unwrap();
    let configs = [
        ("confluent.value.schema.validation".to_owned(), "true".to_owned()),
        (STRATEGY.to_owned(), format!("{PACKAGE}.{strategy}Strategy")),
    ];
    let topics =
        [(topic.to_owned(), NewTopic { configs: configs.into(), ..Default::default() })].into();
    for (_, outcome) in admin.create_topics(CreateTopics { topics, ..Default::default() }).await {
        outcome.unwrap();
    }
}

fn producer(broker: &str, codec: &str) -> Producer {
    let settings = [("bootstrap.servers", broker), ("compression.type", codec)];
    Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap()
}

async fn send(producer: &Producer, record: Record<'_>) -> Result<(), String> {
    producer.send(record).await.unwrap().await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_takes_only_the_schemas_of_its_subjects_in_the_embedded_registry() {
    let folder = TempDir::new().unwrap();
    let line = "--without connect,sql,rest,console --broker-listen 0 --registry-listen 0 \
                --set metrics.listener=127.0.0.1:0";
    let mut node = Running::start(&mut program(&folder, line));
    let (broker, registry) = (node.broker(), node.registry());
    let [order, order_guid] = register(&registry, "orders-value", "Order");
    let [user, user_guid] = register(&registry, "users-value", "User");
    let [key, _] = register(&registry, "orders-key", "Key");
    let [paid, _] = register(&registry, "shop.Paid", "shop.Paid");
    let [sent, _] = register(&registry, "events-shop.Sent", "shop.Sent");
    // Its id is 1, like that of `Order`.
    let [pay, pay_guid] = register(&registry, ":.eu:pay-value", "Pay");
    assert_eq!(ask(&registry, "PUT /config/people-value", "", r#"{"alias":"users-value"}"#).0, 200);
    assert_eq!(ask(&registry, "DELETE /subjects/orders-value", "", "").0, 200);
    for topic in ["orders", "pay", "people"] {
        create(&broker, topic, "TopicName").await;
    }
    create(&broker, "any", "RecordName").await;
    create(&broker, "events", "TopicRecordName").await;
    let (unknown, text) = (vec![0, 0, 0, 9, 9], b"{}".to_vec());
    let producers = ["none", "gzip", "lz4"].map(|codec| producer(&broker, codec));
    let cases = [
        (
            "orders",
            vec![&order, &order_guid],
            vec![&user, &user_guid, &key, &pay_guid, &unknown, &text],
        ),
        ("pay", vec![&pay, &pay_guid], vec![&user, &order_guid]),
        ("people", vec![&user], vec![&order]),
        ("any", vec![&paid], vec![&order, &sent]),
        ("events", vec![&sent], vec![&paid, &order]),
    ];
    let mut rotation = producers.iter().cycle();
    for (topic, good, bad) in cases {
        for (id, is_good) in
            bad.iter().map(|id| (id, false)).chain(good.iter().map(|id| (id, true)))
        {
            let headers = [Header { key: b"__value_schema_id", value: Some(id) }];
            // The header wins over the payload.
            let other = if is_good { bad[0] } else { good[0] };
            for record in
                [Record::to(topic).value(id), Record::to(topic).value(other).headers(&headers)]
            {
                match send(rotation.next().unwrap(), record).await {
                    Ok(()) => assert!(is_good, "{topic} {id:?}"),
                    Err(error) => {
                        assert!(!is_good && error.contains("schema id"), "{topic} {id:?}: {error}")
                    }
                }
            }
        }
    }
    let metrics = node.after("broker    metrics at  http://");
    let (_, page) = ask(metrics.trim_end_matches("/metrics"), "GET /metrics", "", "");
    let line =
        r#"headwater_schema_validation_rejected_records_total{topic="orders",reason="invalid"} 12"#;
    assert!(page.contains(line), "{page}");
    node.after("schema validation has rejected records");
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_record_with_a_new_id_arrives_when_the_registry_is_back() {
    let folder = TempDir::new().unwrap();
    // A bound socket that does not listen keeps the port for the registry while that is down.
    let held = tokio::net::TcpSocket::new_v4().unwrap();
    held.set_reuseaddr(true).unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = held.local_addr().unwrap().port();
    let line = format!(
        "broker --listen 0 --set metrics.listener= --set group.initial.rebalance.delay.ms=0 \
         --set confluent.schema.registry.url=http://127.0.0.1:{port}"
    );
    let mut node = Running::start(&mut program(&folder, &line));
    let broker = node.broker();
    let line = format!("registry --bootstrap-server {broker} --listen 127.0.0.1:{port}");
    let mut first = Running::start(&mut program(&folder, &line));
    let registry = first.registry();
    assert_eq!(ask(&registry, "PUT /config", "", r#"{"compatibility":"NONE"}"#).0, 200);
    let [known, _] = register(&registry, "orders-value", "Order");
    let [new, _] = register(&registry, "orders-value", "Refund");
    create(&broker, "orders", "TopicName").await;
    let [one, other] = ["none", "none"].map(|codec| producer(&broker, codec));
    send(&one, Record::to("orders").value(&known)).await.unwrap();

    assert_eq!(first.stop().0, 0);
    let waiting = other.send(Record::to("orders").value(&new)).await.unwrap();
    node.after("because the schema registry does not answer");
    send(&one, Record::to("orders").value(&known)).await.unwrap();

    let _second = Running::start(&mut program(&folder, &line));
    assert_eq!(waiting.await.unwrap().offset.map(|offset| offset.0), Some(2));
}

#[test]
fn tls_settings_for_a_registry_without_tls_fail_at_startup() {
    let folder = TempDir::new().unwrap();
    let line = "broker --listen 0 --set confluent.schema.registry.url=http://me:hunter2@127.0.0.1:1 \
                --set confluent.ssl.truststore.location=ca.pem";
    for check in ["", "--check"] {
        let (code, said) = finish(&mut program(&folder, &format!("{line} {check}")));
        assert!(code != 0 && said.contains("https://") && !said.contains("hunter2"), "{said}");
    }
}
