//! The stores of offsets, and the changes that a person makes.

use super::connectors::partition;
use super::{Rig, create, producer, properties, until};
use crate::offsets::{OffsetFile, OffsetsError, Store};
use headwater_broker::testing::TestBroker;
use headwater_connector::json;
use headwater_producer::Record;

const NUMBERS: &str = "connector.class=Numbers";

/// A map of two offsets and a null, as Java's `ObjectOutputStream` writes it.
const JAVA: &[u8] = b"\
    \xac\xed\x00\x05sr\x00\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16`\xd1\x03\x00\x02F\x00\
    \x0aloadFactorI\x00\x09thresholdxp?@\x00\x00\x00\x00\x00\x0cw\x08\x00\x00\x00\x10\x00\x00\
    \x00\x03ur\x00\x02[B\xac\xf3\x17\xf8\x06\x08T\xe0\x02\x00\x00xp\x00\x00\x00\x1a[\"c\",{\"\
    filename\":\"b.txt\"}]puq\x00~\x00\x02\x00\x00\x00\x1a[\"c\",{\"filename\":\"a.txt\"}]uq\x00\
    ~\x00\x02\x00\x00\x00\x0f{\"position\":12}uq\x00~\x00\x02\x00\x00\x00\x1a[\"d\",{\"filena\
    me\":\"a.txt\"}]uq\x00~\x00\x02\x00\x00\x00\x0e{\"position\":1}x";

#[tokio::test(flavor = "multi_thread")]
async fn a_source_goes_on_under_the_key_that_java_wrote() {
    let broker = TestBroker::start();
    create(&broker, "connect-offsets", 7, "cleanup.policy=compact").await;
    let key = r#"["c",{"b":2,"a":1}]"#;
    for (key, value) in [(key, r#"{"next":90}"#), ("no key", "{"), (r#"["other",null]"#, "{")] {
        let record = Record::to("connect-offsets").key(key).value(value);
        producer(&broker).send(record).await.unwrap().await.unwrap();
    }
    let rig = Rig::on(broker, "").await;
    let task = rig.spawn(0, NUMBERS);
    until("the end", async || rig.stored(NUMBERS, "next").await == 100).await;
    task.handle.stop().await;
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(90..100));
    let mut records = rig.read("connect-offsets").await;
    records.retain(|it| it.key().unwrap().starts_with(b"[\"c\""));
    let place = (Some(key.as_bytes()), records[0].partition());
    assert!(records.iter().all(|it| (it.key(), it.partition()) == place));
    assert_eq!(records.last().unwrap().value().unwrap(), br#"{"next":100}"#);
    let damaged = rig.runtime.offsets("other", &properties(NUMBERS)).await.unwrap_err();
    assert!(damaged.to_string().contains("is not JSON"), "{damaged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_changes_the_offsets_of_a_source() {
    let folder = tempfile::tempdir().unwrap();
    let file = format!("offset.storage.file.filename={}", folder.path().join("o").display());
    for worker in ["", &file] {
        let rig = Rig::new(worker).await;
        let alter = async |rows| rig.runtime.alter_offsets("c", &properties(NUMBERS), rows).await;
        let (other, offset) = (json!({"a": 2}), json!({"next": 7}));
        let rows = vec![(partition(), Some(offset.clone())), (other.clone(), Some(offset.clone()))];
        alter(Some(rows)).await.unwrap();
        for bad in [json!({"nest": 1}), json!({"next": 1, "list": []}), json!(1)] {
            let outcome = alter(Some(vec![(partition(), Some(bad))])).await;
            assert!(matches!(outcome, Err(OffsetsError::Invalid(_))));
        }
        alter(Some(vec![(other, None)])).await.unwrap();
        assert_eq!(rig.offsets(NUMBERS).await, [(partition(), offset)]);
        alter(None).await.unwrap();
        assert_eq!(rig.offsets(NUMBERS).await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_changes_the_offsets_of_a_sink() {
    let (rig, config) = (Rig::new("").await, "connector.class=Table topics=in");
    create(&rig.broker, "in", 2, "").await;
    let alter = async |rows| rig.runtime.alter_offsets("c", &properties(config), rows).await;
    let at = |index| json!({"kafka_topic": "in", "kafka_partition": index});
    let offset = |next| Some(json!({"kafka_offset": next}));
    alter(None).await.unwrap();
    alter(Some(vec![(at(0), offset(3)), (at(1), Some(json!({"kafka_offset": "4"})))]))
        .await
        .unwrap();
    for bad in [(at(-1), offset(1)), (at(0), offset(-1)), (json!({}), None)] {
        assert!(matches!(alter(Some(vec![bad])).await, Err(OffsetsError::Invalid(_))));
    }
    alter(Some(vec![(at(0), None)])).await.unwrap();
    assert_eq!(rig.offsets(config).await, [(at(1), json!({"kafka_offset": 4}))]);
    alter(None).await.unwrap();
    assert_eq!(rig.offsets(config).await, []);
}

#[tokio::test]
async fn the_file_of_javas_worker_is_read_and_a_damaged_one_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("offsets");
    std::fs::write(&path, JAVA).unwrap();
    // The second round reads the file in our format.
    for _ in 0..2 {
        let store = Store::File(OffsetFile::open(&path).await.unwrap());
        let offsets = store.read("c").await.unwrap().into_iter();
        let offsets: Vec<_> = offsets.map(|(it, offset)| (it.json(), offset)).collect();
        assert_eq!(offsets, [(json!({"filename": "a.txt"}), json!({"position": 12}))]);
    }
    assert_eq!(std::fs::read(folder.path().join("offsets.java")).unwrap(), JAVA);
    let cut = (1..JAVA.len()).map(|length| &JAVA[..length]);
    for bad in cut.chain([&br#"{"version":2,"offsets":[]}"#[..]]) {
        std::fs::write(&path, bad).unwrap();
        assert!(OffsetFile::open(&path).await.is_err());
        assert_eq!(std::fs::read(&path).unwrap(), bad);
    }
}
