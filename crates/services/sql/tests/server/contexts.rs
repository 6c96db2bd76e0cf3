//! The subject of a topic gives the context of its ids, and the rules for its writers.

use crate::support::*;
use headwater_harness::wait::until_equal;
use headwater_producer::Record;
use headwater_registry_client::{Config, Definition, Deleted, RegistryClient, SchemaType};
use serde_json::json;

#[tokio::test]
async fn an_id_counts_in_the_context_of_the_topic_and_no_row_bypasses_encryption() {
    let (cluster, registry) =
        (Cluster::start(), headwater_registry::testing::start().await.unwrap());
    let url = registry.url();
    let schemas = RegistryClient::new(&url).unwrap();
    let debit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"debit","type":"int"},{"name":"credit","type":"int"}]}"#;
    let credit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"credit","type":"int"},{"name":"debit","type":"int"}]}"#;
    for (subject, text) in [("ledger-value", debit_first), (":.eu:pay-value", credit_first)] {
        let id = schemas.register(subject, &Definition::new(SchemaType::Avro, text)).await;
        assert_eq!(id.unwrap(), 1);
    }
    let (_server, client) = cluster.server("a", &[("ksql.schema.registry.url", &*url)]).await;
    let with = "kafka_topic='pay', value_format='avro', partitions=1";
    client.run(&format!("CREATE STREAM inferred WITH ({with});")).await;
    client.run(&format!("CREATE STREAM by_id WITH ({with}, value_schema_id=1);")).await;
    cluster.write(Record::to("pay").value(&[0_u8, 0, 0, 0, 1, 2, 4][..])).await;
    let inserts = [
        "INSERT INTO inferred (credit, debit) VALUES (3, 4);",
        "INSERT INTO by_id (`credit`, `debit`) VALUES (5, 6);",
    ];
    client.run(&inserts.concat()).await;
    let rows = json!([[1, 2], [3, 4], [5, 6]]);
    client.expect("SELECT credit, debit FROM inferred;", rows.clone()).await;
    client.expect("SELECT `credit`, `debit` FROM by_id;", rows).await;
    let (_, printed) = client.post("/query", "PRINT 'pay' FROM BEGINNING LIMIT 1;").await;
    assert!(printed.contains(r#"{"credit":1,"debit":2}"#), "{printed}");

    let mut config = Config::default();
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    config.others.insert("defaultRuleSet".into(), json!({"domainRules": [rule]}));
    schemas.set_config(Some(":.eu:pay-value"), &config).await.unwrap();
    for insert in inserts {
        client.refused("/ksql", insert, 400, "the rule hide").await;
    }
    client.run("CREATE STREAM others (`credit` INT, `debit` INT) WITH (kafka_topic='more', value_format='json', partitions=1);").await;
    let copy =
        format!("CREATE STREAM copies WITH ({with}, value_schema_id=1) AS SELECT * FROM others;");
    client.refused("/ksql", &copy, 400, "the rule hide").await;

    // The schema of the columns has no tags, and must not become the next version.
    let field = json!({"name": "credit", "type": ["null", "int"], "default": null, "confluent:tags": ["PII"]});
    let text = json!({"type": "record", "name": "Card", "fields": [field]}).to_string();
    let (mut tagged, mut rule) = (Definition::new(SchemaType::Avro, text), rule);
    rule.as_object_mut().unwrap().insert("tags".into(), json!(["PII"]));
    tagged.rule_set = Some(json!({"domainRules": [rule]}));
    schemas.register("cards-value", &tagged).await.unwrap();
    let with = "kafka_topic='cards', value_format='avro', partitions=1";
    client.run(&format!("CREATE STREAM cards (`credit` INT, `debit` INT) WITH ({with});")).await;
    let copy = format!("CREATE STREAM copies WITH ({with}) AS SELECT * FROM others;");
    for write in [
        copy.as_str(),
        "INSERT INTO cards SELECT * FROM others;",
        "INSERT INTO cards VALUES (1, 2);",
    ] {
        client.refused("/ksql", write, 400, "the rule hide").await;
    }
    assert_eq!(schemas.versions("cards-value", Deleted::Included).await.unwrap(), [1]);
}

#[tokio::test]
async fn a_running_query_stops_at_a_new_rule() {
    let (cluster, registry) =
        (Cluster::start(), headwater_registry::testing::start().await.unwrap());
    let url = registry.url();
    let settings =
        [("ksql.schema.registry.url", &*url), ("ksql.schema.registry.latest.cache.ttl.sec", "1")];
    let (_server, client) = cluster.server("a", &settings).await;
    client.run(&ORDERS.replace("partitions=4", "partitions=1")).await;
    let copy = "CREATE STREAM copies WITH (kafka_topic='copies', value_format='avro') AS SELECT * FROM orders;";
    let id = client.create(copy).await;
    client.order(&["Ulm"]).await;
    client.expect("SELECT city FROM copies;", json!([["Ulm"]])).await;

    let mut config = Config::default();
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    config.others.insert("defaultRuleSet".into(), json!({"domainRules": [rule]}));
    RegistryClient::new(&url).unwrap().set_config(Some("copies-value"), &config).await.unwrap();
    // The check runs in the background, so a later row may be the first that fails.
    let has_failed = async || {
        client.order(&["Bonn"]).await;
        let answer = client.run(&format!("EXPLAIN {id};")).await;
        answer["queryDescription"]["queryErrors"].to_string().contains("the rule hide")
    };
    until_equal(true, has_failed).await;
}
