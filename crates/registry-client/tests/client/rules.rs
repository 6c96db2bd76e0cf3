//! No writer or reader bypasses a rule of a data contract.

use crate::{Gate, PATIENCE, impatient, record};
use headwater_client::typed::Serialize as _;
use headwater_harness::wait::until;
use headwater_registry::testing::start;
use headwater_registry_client::{
    Avro, Config, Definition, Deleted, Part, RecordReader, RecordWriter, Reference, RegistryClient,
    RegistryError, SchemaType, WriterSchema,
};
use serde_json::{Value, json};

const PLAIN: &str = r#"{"name":"ssn","type":"string"}"#;
const TAGGED: &str = r#"{"name":"ssn","type":"string","confluent:tags":["PII"]}"#;

/// A set with one rule that encrypts the tag PII, except for `changes`.
fn rules(list: &str, changes: &Value) -> Value {
    let mut rule = json!({
        "name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]
    });
    rule.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    json!({ list: [rule] })
}

fn is_rejected<T>(outcome: Result<T, RegistryError>, subject: &str) -> bool {
    match outcome {
        Ok(_) => false,
        Err(RegistryError::Rule(text)) if text.contains("hide") && text.contains(subject) => true,
        Err(error) => panic!("{subject}: {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_enabled_rule_with_an_effect_stops_a_writer() {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    let user = |fields| record("User", fields);
    let mut by_path = user(PLAIN);
    by_path.metadata = Some(json!({ "tags": { "**.ssn": ["PII"] } }));
    client.register("person", &record("Person", TAGGED)).await.unwrap();
    let importing = user(r#"{"name":"p","type":"Person"}"#)
        .with_references([Reference::new("Person", "person", 1)]);
    let proto = r#"syntax = "proto3"; import "confluent/meta.proto";
        message User { string ssn = 1 [(confluent.field_meta).tags = "PII"]; }"#;
    let json_schema =
        r#"{"type":"object","properties":{"ssn":{"type":"string","confluent:tags":["PII"]}}}"#;
    let (domain, same) = ("domainRules", || json!({}));
    let condition = json!({ "type": "CEL", "kind": "CONDITION", "mode": "WRITE", "expr": "true" });
    let mut idle = condition.clone();
    idle["onFailure"] = "NONE".into();
    let mask = || json!({ "type": "CEL_FIELD", "mode": "WRITE", "expr": "'****'" });
    let cases = [
        (user(TAGGED), domain, same(), true),
        (by_path, domain, same(), true),
        (importing, domain, same(), true),
        (Definition::new(SchemaType::Protobuf, proto), domain, same(), true),
        (Definition::new(SchemaType::Json, json_schema), domain, same(), true),
        (user(PLAIN), domain, json!({ "tags": [] }), true),
        (user(PLAIN), "encodingRules", json!({ "type": "ENCRYPT_PAYLOAD" }), true),
        (user(PLAIN), domain, same(), false),
        (user(TAGGED), domain, json!({ "disabled": true }), false),
        (user(TAGGED), domain, json!({ "mode": "READ" }), false),
        (user(PLAIN), domain, condition, true),
        (user(PLAIN), domain, idle, false),
        (user(TAGGED), domain, mask(), true),
        (user(PLAIN), domain, mask(), false),
        (user(PLAIN), domain, json!({ "type": "OWN", "mode": "WRITE" }), true),
    ];
    for (number, (mut schema, list, changes, expected)) in cases.into_iter().enumerate() {
        let (topic, subject) = (format!("t{number}"), format!("t{number}-value"));
        schema.rule_set = Some(rules(list, &changes));
        let id = client.register(&subject, &schema).await.unwrap();
        for writer in [
            RecordWriter::latest(&client, &topic, Part::Value, None).await,
            RecordWriter::with_id_in(&client, &subject, id, None).await,
            RecordWriter::with_schema(&client, &topic, Part::Value, &schema, None).await,
        ] {
            assert_eq!(is_rejected(writer, &subject), expected, "{subject}");
        }
        assert_eq!(is_rejected(RecordWriter::with_id(&client, id, None).await, ""), expected);
        // An encrypted field is read as its cipher text.
        let bytes = [&[0][..], &id.to_be_bytes(), &[0]].concat();
        let read =
            RecordReader::new(&client, Part::Value).open_in(&topic, bytes.into(), None).await;
        assert_eq!(is_rejected(read, ""), list != domain, "{subject}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_for_reads_stops_a_reader_until_a_new_version_disables_it() {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    let cases = [
        (TAGGED, json!({ "type": "CEL_FIELD", "mode": "READ" }), true),
        (TAGGED, json!({ "type": "CEL_FIELD" }), true),
        (PLAIN, json!({ "type": "CEL_FIELD" }), false),
        (PLAIN, json!({ "type": "CEL", "kind": "CONDITION", "mode": "READ" }), true),
        (PLAIN, json!({ "type": "CEL", "kind": "CONDITION" }), false),
        (PLAIN, json!({ "type": "CEL", "kind": "CONDITION", "onFailure": "NONE,ERROR" }), true),
    ];
    for (number, (fields, mut changes, expected)) in cases.into_iter().enumerate() {
        let (topic, subject) = (format!("t{number}"), format!("t{number}-value"));
        let mut schema = record("User", fields);
        schema.rule_set = Some(rules("domainRules", &changes));
        let id = client.register(&subject, &schema).await.unwrap();
        let read = async || {
            let bytes = [&[0][..], &id.to_be_bytes(), &[0]].concat();
            let reader = RecordReader::new(&client, Part::Value);
            is_rejected(reader.open_in(&topic, bytes.into(), None).await, "applies to reads")
        };
        assert_eq!(read().await, expected, "{changes}");
        changes["disabled"] = true.into();
        schema.rule_set = Some(rules("domainRules", &changes));
        client.register(&subject, &schema).await.unwrap();
        assert!(!read().await, "{changes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_override_does_not_disable_the_rule_of_an_older_schema() {
    let registry = start().await.unwrap();
    let (client, mut schema) = (impatient(&registry.url()), record("User", TAGGED));
    schema.rule_set = Some(rules("domainRules", &json!({})));
    let id = client.register("t-value", &schema).await.unwrap();
    let (mut config, disabled) = (Config::default(), json!({ "disabled": true }));
    config.others.insert("overrideRuleSet".into(), rules("domainRules", &disabled));
    client.set_config(None, &config).await.unwrap();
    assert!(is_rejected(RecordWriter::with_id_in(&client, "t-value", id, None).await, "t-value"));
}

#[derive(serde::Serialize, serde::Deserialize)]
struct User {
    ssn: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_of_the_config_also_counts_for_an_older_schema() {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    let (schema, user) = (record("User", TAGGED), User { ssn: "1".into() });
    let id = client.register("t-value", &schema).await.unwrap();
    let write = async |choice| {
        let codec = Avro::<User>::codec_with_schema(&client, &schema.schema).unwrap();
        codec.writer_schema(choice).encode("t", &user).await
    };
    write(WriterSchema::Id(id)).await.unwrap();
    let mut config = Config::default();
    config.others.insert("overrideRuleSet".into(), rules("domainRules", &json!({})));
    client.set_config(None, &config).await.unwrap();
    for choice in
        [WriterSchema::Id(id), WriterSchema::Latest, WriterSchema::Lookup, WriterSchema::Register]
    {
        assert!(is_rejected(write(choice).await, "t-value"), "{choice:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_writer_drops_the_tags_of_the_latest_version() {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    let (plain, mut tagged) = (record("User", PLAIN), record("User", TAGGED));
    tagged.rule_set = Some(rules("domainRules", &json!({})));
    let old = client.register("t-value", &plain).await.unwrap();
    for subject in ["t-value", "u-value"] {
        client.register(subject, &tagged).await.unwrap();
    }
    let write = async |topic: &str, choice| {
        let codec = Avro::<User>::codec_with_schema(&client, &plain.schema).unwrap();
        codec.writer_schema(choice).encode(topic, &User { ssn: "1".into() }).await
    };
    for choice in [WriterSchema::Id(old), WriterSchema::Lookup, WriterSchema::Register] {
        assert!(is_rejected(write("t", choice).await, "t-value"), "{choice:?}");
    }
    assert!(is_rejected(write("u", WriterSchema::Register).await, "u-value"));
    assert_eq!(client.versions("u-value", Deleted::Included).await.unwrap(), [1]);

    // An operator may remove the tag. A writer that brings it back would inherit the rule.
    client.register("u-value", &plain).await.unwrap();
    write("u", WriterSchema::Register).await.unwrap();
    let again = record("User", &format!(r#"{TAGGED},{{"name":"n","type":"int","default":0}}"#));
    let writer = RecordWriter::with_schema(&client, "u", Part::Value, &again, None).await;
    assert!(is_rejected(writer, "u-value"));
    assert_eq!(client.versions("u-value", Deleted::Included).await.unwrap(), [1, 2]);
}

/// A client whose writers check their rules again after so many seconds.
fn checking_after(seconds: &str, url: &str) -> RegistryClient {
    let ttl = ("latest.cache.ttl.sec", seconds);
    let settings = [("schema.registry.url", url), ("max.retries", "0"), PATIENCE, ttl];
    RegistryClient::from_properties(settings).unwrap()
}

/// The gate runs on the test's only thread, so a writer that blocks would get no answer.
#[tokio::test]
async fn a_running_writer_follows_the_rules_without_blocking() {
    let registry = start().await.unwrap();
    let (admin, gate) = (impatient(&registry.url()), Gate::to(&registry.url()).await);
    let (client, mut schema) = (checking_after("1", &gate.url), record("User", TAGGED));
    admin.register("t-value", &schema).await.unwrap();
    let writer = RecordWriter::latest(&client, "t", Part::Value, None).await.unwrap();
    let codec = Avro::<User>::codec_with_schema(&client, &schema.schema).unwrap();
    let (user, json) = (User { ssn: "1".into() }, br#"{"ssn":"1"}"#);
    let rejected = async || {
        let typed = codec.encode("t", &user).await;
        [is_rejected(typed, "t-value"), is_rejected(writer.encode_json(json), "t-value")]
    };
    let patient = checking_after("86400", &registry.url());
    let not_due = RecordWriter::latest(&patient, "t", Part::Value, None).await.unwrap();
    assert_eq!(rejected().await, [false; 2]);
    for is_disabled in [false, true] {
        schema.rule_set = Some(rules("domainRules", &json!({ "disabled": is_disabled })));
        admin.register("t-value", &schema).await.unwrap();
        until(async || rejected().await == [!is_disabled; 2]).await;
        assert!(not_due.encode_json(json).is_ok(), "it asks the registry only when a check is due");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_installed_codec_notices_a_new_rule_of_any_of_its_topics() {
    let registry = start().await.unwrap();
    let (client, mut schema) = (checking_after("1", &registry.url()), record("User", TAGGED));
    let codec = Avro::<User>::codec_with_schema(&client, &schema.schema).unwrap();
    let _installed = codec.install(&["t", "u"]).await.unwrap();
    let user = Avro(User { ssn: "1".into() });
    assert!(user.serialize().is_ok());
    schema.rule_set = Some(rules("domainRules", &json!({})));
    client.register("u-value", &schema).await.unwrap();
    until(async || user.serialize().is_err()).await;
    let error = user.serialize().err().unwrap();
    assert!(error.is_unavailable() && error.to_string().contains("u-value"), "{error}");
}
