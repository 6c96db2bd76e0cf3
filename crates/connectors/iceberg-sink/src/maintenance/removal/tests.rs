//! Removals from a built-in table, and from a manifest of another writer.

use super::*;
use crate::IcebergSink;
use crate::maintenance::entries;
use apache_avro::{Codec, Decimal, DeflateSettings, Writer};
use headwater_connector::{
    Connector, Data, Record, Settings, Sink, SinkContext, StartReason, json, testing,
};
use headwater_formats::json::JsonCodec;

#[tokio::test]
async fn a_built_in_table_loses_only_the_file_and_takes_further_commits() {
    let (warehouse, sink) = (tempfile::tempdir().unwrap(), IcebergSink::default());
    let given = [
        ("headwater.iceberg.topic.id", "topic"),
        ("topics", "t"),
        ("iceberg.tables", "db.t"),
        ("iceberg.tables.auto-create-enabled", "true"),
        ("iceberg.tables.default-partition-by", "id"),
        ("iceberg.catalog.type", "headwater"),
        ("iceberg.catalog.warehouse", warehouse.path().to_str().unwrap()),
    ];
    let given = given.map(|it| (it.0.to_owned(), it.1.to_owned())).into();
    let settings = Settings::parse(sink.settings(), &given).unwrap();
    let mut context = SinkContext::default();
    context.reader = "first".to_owned();
    let shared = sink.connect(&settings, "first", Some(&context)).await.unwrap();
    let mut task = sink.start(&settings, context).await.unwrap();
    testing::open(&mut *task, &[("t".into(), 0)], StartReason::Continued).await.unwrap();
    let mut commit = async |ids: std::ops::Range<i64>| {
        let records = ids.map(|id| {
            let value = JsonCodec::schemaless().decode(&json!({"id": id}).to_string().into());
            let mut record = Record::new("t", Data::NULL, Data::schemaless(value.unwrap()));
            record.origin = Some(testing::origin("t", 0, id));
            record
        });
        task.put(&Vec::from_iter(records)).await.unwrap();
        task.flush().await.unwrap();
        Table::load(&shared, &"db.t".into()).await.unwrap().unwrap()
    };
    let live = async |table: &Table| {
        let (head, mut all) = (table.metadata.head("main").unwrap(), BTreeSet::new());
        for source in List::of(head).read(&table.store).await.unwrap() {
            let entries = entries::read(&table.store, &source, &table.layout).await.unwrap();
            let entries = entries.into_iter().filter(|_| source.deleted_files == 0);
            all.extend(entries.map(|it| (it.sequence, it.snapshot_id, it.file.location)));
        }
        assert_eq!(head.summary.get("total-records"), Some(all.len().to_string()));
        all
    };
    commit(0..3).await;
    let mut table = commit(3..4).await;
    let (mut files, offsets) = (live(&table).await, table.offsets().unwrap().into_positions());
    let lost = files.pop_first().unwrap().2;
    std::fs::remove_file(lost.strip_prefix("file://").unwrap()).unwrap();
    for _ in 0..2 {
        table.remove_files(&shared, &[lost.clone(), "unknown".to_owned()].into()).await.unwrap();
        assert_eq!((live(&table).await, table.metadata.last_sequence_number), (files.clone(), 3));
        assert_eq!(table.offsets().unwrap().into_positions(), offsets);
    }
    // These commits merge the new manifest with others.
    for id in 4..14 {
        table = commit(id..id + 1).await;
    }
    let later = live(&table).await;
    assert!(later.len() == 13 && later.is_superset(&files));
}

#[test]
fn another_writers_manifest_keeps_its_schema_and_its_values() {
    use crate::manifest::{optional, record, required};
    let uuid = json!({"type": "fixed", "name": "u", "size": 16, "logicalType": "uuid"});
    let cents = json!({"type": "fixed", "name": "d", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 2});
    let file = [
        required(100, "file_path", "string"),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(1000, "uuid", uuid),
        optional(1001, "price", cents),
    ];
    let fields = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        required(2, "data_file", record("r2", &file)),
    ];
    let schema = Schema::parse(record("manifest_entry", &fields)).unwrap();
    let some = |value| Value::Union(1, Box::new(value));
    let entry = |status, numbers: [Option<i64>; 2]| {
        let named = |all: Vec<(&str, Value)>| {
            Value::Record(all.into_iter().map(|it| (it.0.to_owned(), it.1)).collect())
        };
        let file = named(vec![
            ("file_path", "a".into()),
            ("record_count", Value::Long(2)),
            ("file_size_in_bytes", Value::Long(3)),
            ("uuid", some(Value::Uuid(apache_avro::Uuid::from_u128(7)))),
            ("price", some(Value::Decimal(Decimal::new([0xff, 1]).unwrap()))),
        ]);
        let [id, sequence] = numbers.map(Value::from);
        named(vec![
            ("status", Value::Int(status)),
            ("snapshot_id", id),
            ("sequence_number", sequence),
            ("data_file", file),
        ])
    };
    let codec = Codec::Deflate(DeflateSettings::default());
    let mut writer = Writer::with_codec(&schema, Vec::new(), codec).unwrap();
    writer.add_user_metadata("partition-spec-id".to_owned(), "4").unwrap();
    writer
        .extend([entry(1, [None; 2]), entry(0, [Some(1), Some(2)]), entry(2, [None; 2])])
        .unwrap();
    let bytes = writer.into_inner().unwrap();
    let source = Manifest {
        snapshot_id: 5,
        sequence: 6,
        added_files: 1,
        existing_files: 1,
        ..Manifest::default()
    };
    let (parsed, snapshot) =
        (Parsed::new(&bytes, &source).unwrap(), Snapshot { snapshot_id: 9, ..Snapshot::default() });
    for (status, numbers) in [(0, [[5, 6], [1, 2]]), (2, [[9, 6], [9, 2]])] {
        let all = Vec::from_iter(&parsed.entries);
        let copy = parsed.encode(&all, status.into(), &source, &snapshot, 0).unwrap();
        let entries = apache_avro::Reader::new(&copy[..]).unwrap().map(Result::unwrap);
        assert_eq!(Vec::from_iter(entries), numbers.map(|it| entry(status, it.map(Some))));
        for name in ["avro.schema", "partition-spec-id"] {
            assert_eq!(header(&copy).unwrap()[name], parsed.header[name]);
        }
    }
    assert!(Parsed::new(&bytes, &Manifest { added_files: 2, ..source }).is_none());
}
