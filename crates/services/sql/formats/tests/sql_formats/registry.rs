//! The formats with a registry: inference, registration, and records of foreign schemas.

use crate::{Topic, decimal};
use headwater_formats::Value::{self, Null, Struct};
use headwater_sql_formats::{
    Error, Format, MemoryRegistry, ParsedSchema, Registry, SchemaId, SchemaType, infer_columns,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const TRIP: &str = r#"{"type":"record","name":"Trip","fields":[
    {"name":"seats","type":"int"},
    {"name":"km","type":["null","float"]},
    {"name":"note","type":"string","default":"none"}]}"#;

const TWO_MESSAGES: &str = r#"syntax = "proto3"; package cab;
    import "google/protobuf/wrappers.proto";
    message Driver { string name = 1; }
    message Trip { uint32 seats = 1; google.protobuf.StringValue note = 2; }"#;

fn inferred(topic: &Topic) -> Result<String, Error> {
    let columns = infer_columns(&*topic.registry, "trips", topic.part, &topic.spec)?;
    Ok(columns.unwrap_or_default().0.iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", "))
}

/// A registry that counts its lookups, that can be down, and that refuses every new schema.
#[derive(Default)]
struct Moody {
    memory: Arc<MemoryRegistry>,
    is_down: AtomicBool,
    lookups: AtomicUsize,
}

impl Moody {
    fn around(topic: &mut Topic) -> Arc<Self> {
        let moody = Arc::new(Self { memory: topic.memory.clone(), ..Self::default() });
        topic.registry = moody.clone();
        moody
    }

    fn reach(&self) -> Result<&MemoryRegistry, Error> {
        if self.is_down.load(Relaxed) {
            Err(Error::Registry("down".into()))
        } else {
            Ok(&self.memory)
        }
    }
}

impl Registry for Moody {
    fn schema(&self, id: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        self.lookups.fetch_add(1, Relaxed);
        self.reach()?.schema(id)
    }

    fn latest(&self, subject: &str) -> Result<Option<(i32, ParsedSchema)>, Error> {
        self.reach()?.latest(subject)
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, Error> {
        self.reach()?.register(subject, schema)
    }

    fn conflicts(&self, _: &str, _: &ParsedSchema) -> Result<Vec<String>, Error> {
        self.reach().map(|_| vec!["a field is gone".to_owned()])
    }
}

#[test]
fn inferred_names_keep_their_case_only_with_a_schema_id() {
    let mut trips = Topic::values(Format::Avro, "");
    assert_eq!(inferred(&trips).unwrap(), "");
    let id = trips.add_schema(SchemaType::Avro, TRIP);
    assert_eq!(inferred(&trips).unwrap(), "`SEATS` INTEGER, `KM` DOUBLE, `NOTE` STRING");
    trips.spec.schema_id = Some(id);
    assert_eq!(inferred(&trips).unwrap(), "`seats` INTEGER, `km` DOUBLE, `note` STRING");
    trips.spec.format = Format::Protobuf;
    assert!(inferred(&trips).unwrap_err().to_string().contains("has the type AVRO"));
    trips.spec.schema_id = Some(99);
    assert!(inferred(&trips).unwrap_err().to_string().contains("no schema with the id 99"));
}

#[test]
fn an_inferred_key_is_one_column_except_in_protobuf() {
    let avro = Topic::keys(Format::Avro, "");
    avro.add_schema(SchemaType::Avro, r#""long""#);
    assert_eq!(inferred(&avro).unwrap(), "`ROWKEY` BIGINT KEY");
    let mut protobuf = Topic::keys(Format::Protobuf, "");
    protobuf.add_schema(SchemaType::Protobuf, TWO_MESSAGES);
    assert_eq!(inferred(&protobuf).unwrap(), "`NAME` STRING KEY");
    protobuf.spec.full_name = Some("cab.Trip".into());
    assert_eq!(inferred(&protobuf).unwrap(), "`SEATS` BIGINT KEY, `NOTE` STRING KEY");
}

#[test]
fn a_schema_without_sql_types_is_refused() {
    let level = |at: usize| format!("message M{at} {{ M{0} a = 1; M{0} b = 2; }}", at + 1);
    let doubling = (0..22).map(level).collect::<String>() + "message M22 {}";
    for (body, reason) in
        [("message Stop { Stop next = 1; }", "recursive"), (&doubling, "too large")]
    {
        let trips = Topic::values(Format::Protobuf, "");
        trips.add_schema(SchemaType::Protobuf, &format!(r#"syntax = "proto3"; {body}"#));
        let error = inferred(&trips).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let trips = Topic::values(Format::Avro, "");
    trips.add_schema(SchemaType::Avro, &TRIP.replace("note", "KM"));
    assert!(inferred(&trips).unwrap_err().to_string().contains("two fields are KM"));
}

#[test]
fn a_foreign_record_fills_the_columns_by_name() {
    let trips = Topic::values(Format::Avro, "km DOUBLE, tip INT, seats STRING");
    trips.add_schema(SchemaType::Avro, TRIP);
    let record = b"\0\0\0\0\x01\x06\x02\0\0\xc0\x3f\x02x";
    assert_eq!(trips.row(record), [1.5.into(), Null, "3".into()]);
    let error = trips.with_columns("note INT").refusal(record);
    assert_eq!(error, "NOTE: expected INTEGER, found string");
    assert!(trips.refusal(b"\0\0\0\0\x09\x06").contains("no schema with the id 9"));
    assert!(trips.refusal("{}").contains("magic byte"));
}

#[test]
fn the_indexes_of_a_record_choose_the_protobuf_message() {
    let trips = Topic::values(Format::Protobuf, "name STRING, seats INT");
    trips.add_schema(SchemaType::Protobuf, TWO_MESSAGES);
    let (reader, mut row) = (trips.layout().reader(&trips.registry).unwrap(), Vec::new());
    reader.read(b"\0\0\0\0\x01\0\x0a\x02Jo", &mut row).unwrap();
    reader.read(b"\0\0\0\0\x01\x02\x02\x08\x04", &mut row).unwrap();
    assert_eq!(row, ["Jo".into(), Null, Null, 4.into()]);
}

#[test]
fn a_json_schema_decides_unions_and_decimals_in_base64() {
    let mut trips = Topic::values(Format::JsonSr, "");
    let schema = r#"{"type":"object","properties":{
        "fare":{"type":"number","title":"org.apache.kafka.connect.data.Decimal",
                "connect.type":"bytes","connect.parameters":{"scale":"2"}},
        "stop":{"oneOf":[{"type":"integer"},{"type":"string"}]}}}"#;
    trips.add_schema(SchemaType::Json, schema);
    trips.columns =
        infer_columns(&*trips.registry, "trips", trips.part, &trips.spec).unwrap().unwrap().0;
    let row = trips.row(b"\0\0\0\0\x01{\"fare\":\"BOI=\",\"stop\":\"Ulm\"}");
    assert_eq!(row, [decimal("12.50"), Struct(vec![Null, "Ulm".into()])]);
}

#[test]
fn a_registry_that_is_down_is_not_a_bad_record_and_is_asked_again() {
    let mut trips = Topic::values(Format::Avro, "n INT");
    let record = trips.bytes(&[1.into()]);
    let moody = Moody::around(&mut trips);
    moody.is_down.store(true, Relaxed);
    let reader = trips.layout().reader(&trips.registry).unwrap();
    let writer = trips.layout().writer(&trips.registry).unwrap();
    assert_eq!(reader.read(&record, &mut vec![]), Err(Error::Registry("down".into())));
    assert_eq!(writer.to_bytes(&[1.into()]), Err(Error::Registry("down".into())));
    moody.is_down.store(false, Relaxed);
    assert_eq!(reader.read(&record, &mut vec![]), Ok(true));
    assert_eq!(writer.to_bytes(&[1.into()]), Ok(Some(record)));
}

#[test]
fn a_reader_keeps_a_bounded_number_of_schemas() {
    let mut trips = Topic::values(Format::Avro, "n INT");
    let record = |index| trips.with_columns(&format!("f{index} INT")).bytes(&[Null]);
    let records: Vec<_> = (0..65).map(record).collect();
    let moody = Moody::around(&mut trips);
    let reader = trips.layout().reader(&trips.registry).unwrap();
    let lookups_after = |records: &[bytes::Bytes]| {
        records.iter().for_each(|record| assert_eq!(reader.read(record, &mut vec![]), Ok(true)));
        moody.lookups.load(Relaxed)
    };
    assert_eq!(lookups_after(&records), 65);
    assert_eq!(lookups_after(&records[1..]), 65);
    assert_eq!(lookups_after(&records[..1]), 66);
}

#[test]
fn only_the_registration_changes_the_registry() {
    let mut trips = Topic::values(Format::Avro, "n INT");
    let memory = trips.memory.clone();
    let latest = || memory.latest("trips-value").unwrap().map(|(id, _)| id);
    trips.layout().check_sink(&*memory).unwrap();
    trips.layout().writer(&trips.registry).unwrap();
    assert_eq!(latest(), None);
    trips.layout().register_if_absent(&*memory).unwrap();
    trips.with_columns("m INT").layout().register_if_absent(&*memory).unwrap();
    assert_eq!(latest(), Some(1));
    trips.with_columns("m INT").layout().register(&*memory).unwrap();
    assert_eq!(latest(), Some(2));
    let moody = Moody::around(&mut trips);
    assert!(
        trips.layout().check_sink(&*moody).unwrap_err().to_string().ends_with("a field is gone")
    );
}

#[test]
fn a_sink_with_a_schema_id_writes_that_schema() {
    let mut trips = Topic::values(Format::Avro, "`seats` INT");
    trips.spec.schema_id = Some(trips.add_schema(SchemaType::Avro, TRIP));
    let check = |columns| trips.with_columns(columns).layout().check_sink(&*trips.registry);
    assert_eq!(check("`seats` INT"), Ok(()));
    assert!(check("seats INT").unwrap_err().to_string().contains("expected seats INTEGER"));
    assert!(check("`seats` BIGINT").is_err());
    assert_eq!(trips.bytes(&[2.into()]), &b"\0\0\0\0\x01\x04\0\x08none"[..]);
    assert!(trips.write(&[Null]).unwrap_err().is_bad_record());

    let required = TRIP.replace(r#","default":"none""#, "");
    trips.spec.schema_id = Some(trips.add_schema(SchemaType::Avro, &required));
    let error = trips.layout().check_sink(&*trips.registry).unwrap_err();
    assert!(error.to_string().ends_with("the required field note"));
}

#[test]
fn an_insert_uses_the_latest_schema_if_it_fits() {
    let trips = Topic::values(Format::Avro, "seats INT, km DOUBLE");
    trips.add_schema(SchemaType::Avro, TRIP);
    let id = |topic: &Topic, row: &[Value]| {
        topic.layout().insert_writer(&topic.registry).unwrap().to_bytes(row).unwrap().unwrap()[4]
    };
    assert_eq!(id(&trips, &[1.into(), 2.5.into()]), 1);
    assert_eq!(id(&trips.with_columns("tip INT"), &[1.into()]), 2);
}
