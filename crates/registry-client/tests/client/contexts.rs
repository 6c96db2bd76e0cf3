//! Each context counts ids from 1. Here the id 1 has the same fields in two contexts, in opposite orders.

use crate::{Gate, impatient, record};
use apache_avro::AvroSchema;
use headwater_registry::testing::{TestRegistry, start};
use headwater_registry_client::formats::framing::{self, SchemaId};
use headwater_registry_client::{
    Avro, Deleted, Part, RecordReader, RecordWriter, Reference, SubjectStrategy, Version,
    WriterSchema,
};
use headwater_streams::typed::Deserialize as _;
use headwater_streams::{TestDriver, Topology};

const DEBIT_FIRST: &str = r#"{"name":"debit","type":"int"},{"name":"credit","type":"int"}"#;
const CREDIT_FIRST: &str = r#"{"name":"credit","type":"int"},{"name":"debit","type":"int"}"#;
/// The numbers 1 and 2 under the id 1.
const BYTES: &[u8] = &[0, 0, 0, 0, 1, 2, 4];
const IN_EU: &str = r#"{"credit":1,"debit":2}"#;
const IN_DEFAULT: &str = r#"{"debit":1,"credit":2}"#;

async fn two_contexts() -> TestRegistry {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    for (subject, fields) in [
        ("ledger-value", DEBIT_FIRST),
        (":.eu:pay-value", CREDIT_FIRST),
        (":.eu:Pay", CREDIT_FIRST),
    ] {
        assert_eq!(client.register(subject, &record("Pay", fields)).await.unwrap(), 1);
    }
    registry
}

async fn read(reader: &RecordReader, topic: &str, bytes: &[u8]) -> String {
    reader.open_in(topic, bytes.to_vec().into(), None).await.unwrap().unwrap().json().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_counts_in_the_context_of_its_subject_also_while_the_registry_is_down() {
    let registry = two_contexts().await;
    let gate = Gate::to(&registry.url()).await;
    let client = impatient(&gate.url);
    for requests in [usize::MAX, 0] {
        gate.allow(requests);
        let reader = RecordReader::new(&client, Part::Value);
        for (topic, json) in [("ledger", IN_DEFAULT), ("pay", IN_EU), ("other", IN_DEFAULT)] {
            assert_eq!(read(&reader, topic, BYTES).await, json, "{topic}");
            let writer = RecordWriter::with_id_for(&client, topic, Part::Value, 1, None).await;
            assert_eq!(writer.unwrap().encode_json(json.as_bytes()).unwrap(), BYTES);
        }
        assert_eq!(read(&reader.subjects(SubjectStrategy::RecordName), "any", BYTES).await, IN_EU);
        let holders = client.last_subjects_of("pay-value", 1).await.unwrap();
        assert_eq!(holders, [":.eu:Pay", ":.eu:pay-value"]);
    }
    let in_eu = impatient(&format!("{}/contexts/.eu", registry.url()));
    assert_eq!(read(&RecordReader::new(&in_eu, Part::Value), "other", BYTES).await, IN_EU);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permission_check_concerns_the_cached_schema() {
    let registry = two_contexts().await;
    let client = impatient(&registry.url());
    let reader = RecordReader::new(&client, Part::Value);
    assert_eq!(read(&reader, "mine", BYTES).await, IN_DEFAULT);
    assert_eq!(client.register(":.own:mine-value", &record("Mine", "")).await.unwrap(), 1);
    let framed = reader.open_in("mine", BYTES.into(), None).await.unwrap().unwrap();
    for (client, subject) in [(client, "mine-value"), (impatient(&registry.url()), framed.origin())]
    {
        let holders = client.subjects_of(subject, 1, Deleted::Included).await.unwrap();
        assert_eq!(holders, ["ledger-value"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reference_counts_in_the_context_of_its_referrer() {
    let registry = start().await.unwrap();
    let client = impatient(&registry.url());
    let order = |subject| {
        record("Order", r#"{"name":"pay","type":"Pay"}"#)
            .with_references([Reference::new("Pay", subject, 1)])
    };
    client.register("money", &record("Pay", DEBIT_FIRST)).await.unwrap();
    client.register(":.eu:money", &record("Pay", CREDIT_FIRST)).await.unwrap();
    for (subject, reference) in
        [("home-value", "money"), (":.eu:near-value", "money"), (":.eu:far-value", ":.:money")]
    {
        client.register(subject, &order(reference)).await.unwrap();
    }
    let in_eu = impatient(&format!("{}/contexts/.eu", registry.url()));
    for (client, topic, pay) in [
        (&client, "home", IN_DEFAULT),
        (&client, "near", IN_EU),
        (&client, "far", IN_DEFAULT),
        (&in_eu, "near", IN_EU),
        (&in_eu, "far", IN_DEFAULT),
    ] {
        let (json, reader) =
            (format!(r#"{{"pay":{pay}}}"#), RecordReader::new(client, Part::Value));
        let writer = RecordWriter::latest(client, topic, Part::Value, None).await.unwrap();
        let bytes = writer.encode_json(json.as_bytes()).unwrap();
        assert_eq!(bytes[5..], [2, 4], "{topic}");
        assert_eq!(read(&reader, topic, &bytes).await, json);

        // `home` and `near` have the same GUID.
        let subject = format!("{topic}-value");
        let latest = client.version(&subject, Version::Latest, Deleted::Hidden).await.unwrap();
        let mut header = Vec::new();
        framing::write(SchemaId::Guid(latest.guid.unwrap().parse().unwrap()), None, &mut header);
        let framed = reader.open_in(topic, vec![2, 4].into(), Some(&header)).await;
        assert_eq!(framed.unwrap().unwrap().json().unwrap(), json, "{topic}");
    }
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, AvroSchema)]
struct Pay {
    debit: i32,
    credit: i32,
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_codecs_and_streams_follow_the_topic() {
    let registry = two_contexts().await;
    let client = impatient(&registry.url());
    let (in_eu, in_default) = (Pay { credit: 1, debit: 2 }, Pay { debit: 1, credit: 2 });
    let codec = Avro::<Pay>::codec(&client).unwrap().writer_schema(WriterSchema::Id(1));
    for (topic, pay) in [("ledger", &in_default), ("pay", &in_eu)] {
        assert_eq!(codec.encode(topic, pay).await.unwrap(), BYTES);
        assert_eq!(codec.decode_in(topic, Some(BYTES), None).await.unwrap().as_ref(), Some(pay));
    }

    let installed = codec.install(&["ledger"]).await.unwrap();
    let mut topology = Topology::new("bank");
    topology.stream::<(), Avro<Pay>>("pay").map_values(|pay| pay.credit).to("credits");
    let mut driver = TestDriver::new(&topology).unwrap();
    driver.send("pay", (), BYTES.to_vec(), 0).unwrap();
    assert_eq!(driver.read::<(), i32>("credits").unwrap()[0].value, 1);
    drop(installed);

    // A store has no topic. With the topic of a global table, its id 1 could be either schema.
    let codec = || Avro::<Pay>::codec(&client).unwrap().writer_schema(WriterSchema::Latest);
    let installed = codec().install(&["pay"]).await.unwrap();
    assert_eq!(Avro::<Pay>::deserialize(Some(BYTES)).unwrap().0, in_eu);
    drop(installed);
    let _installed = codec().install(&["ledger"]).await.unwrap();
    Topology::new("bank").global_table::<String, Avro<Pay>>("pay", "payments");
    let error = Avro::<Pay>::deserialize(Some(BYTES)).unwrap_err();
    assert!(error.is_unavailable() && error.to_string().contains("type of its own"), "{error}");
}
