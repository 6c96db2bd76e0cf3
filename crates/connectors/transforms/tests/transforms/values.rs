//! The values that keep their meaning on default settings, where Java changes them.

use crate::single;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{Data, Record};
use headwater_transforms::Chain;

fn row(field: SchemaBuilder) -> Schema {
    let row = SchemaBuilder::new(Type::Struct).name("t.Value").optional();
    row.field("n", field.build().unwrap()).build().unwrap()
}

fn apply(class: &str, settings: &[(&str, &str)], value: Data) -> Record {
    let mut chain = Chain::new(&single(class, settings)).unwrap();
    chain.apply(Record::new("t", Data::NULL, value)).unwrap().unwrap()
}

fn first(value: &Value) -> &Value {
    if let Value::Struct(fields) = value { &fields[0] } else { value }
}

#[test]
fn null_stays_null_unless_the_config_asks_for_the_default() {
    let schema = row(SchemaBuilder::new(Type::Int64).optional().default_value(5_i64));
    let null = Value::Struct(vec![Value::Null]);
    let envelope = SchemaBuilder::new(Type::Struct).name("t.Envelope");
    let envelope = envelope.field("before", schema.clone()).field("after", schema.clone());
    let event =
        Data::new(envelope.build().unwrap(), Value::Struct(vec![Value::Null, null.clone()]));
    let cases: [(&str, &[(&str, &str)]); 10] = [
        ("Cast$Value", &[("spec", "n:string")]),
        ("ExtractField$Value", &[("field", "n")]),
        ("Flatten$Value", &[]),
        ("HeaderFrom$Value", &[("fields", "n"), ("headers", "h"), ("operation", "copy")]),
        ("InsertField$Value", &[("topic.field", "topic")]),
        ("MaskField$Value", &[("fields", "n")]),
        ("ReplaceField$Value", &[("renames", "n:m")]),
        ("SetSchemaMetadata$Value", &[("schema.version", "2")]),
        ("TimestampConverter$Value", &[("field", "n"), ("target.type", "Timestamp")]),
        ("ExtractNewRecordState", &[("delete.tombstone.handling.mode", "rewrite")]),
    ];
    for (class, settings) in cases {
        let is_null = |more: &[(&str, &str)]| {
            let plain = Data::new(schema.clone(), null.clone());
            let value = if class == "ExtractNewRecordState" { event.clone() } else { plain };
            let record = apply(class, &[settings, more].concat(), value);
            match class {
                "HeaderFrom$Value" => record.headers[0].data.value.is_null(),
                _ => first(&record.value.value).is_null(),
            }
        };
        assert!(is_null(&[]), "{class}");
        assert!(!is_null(&[("replace.null.with.default", "true")]), "{class}");
    }
}

#[test]
fn a_key_gets_the_default_unless_the_config_keeps_its_null() {
    let schema = row(SchemaBuilder::new(Type::Int64).optional().default_value(5_i64));
    let null = Data::new(schema, Value::Struct(vec![Value::Null]));
    for (class, own) in [
        ("ValueToKey", ("fields", "n")),
        ("ExtractField$Key", ("field", "n")),
        ("Flatten$Key", ("delimiter", "_")),
    ] {
        let settings = [own, ("replace.null.with.default", "false")];
        for (settings, key) in [(&settings[..1], Value::Int64(5)), (&settings[..], Value::Null)] {
            let mut chain = Chain::new(&single(class, settings)).unwrap();
            let record = chain.apply(Record::new("t", null.clone(), null.clone()));
            assert_eq!(first(&record.unwrap().unwrap().key.value), &key, "{class}");
        }
    }
}

#[test]
fn a_time_has_the_unit_of_its_schema_unless_the_config_names_one() {
    let schema = row(SchemaBuilder::new(Type::Int64).name("io.debezium.time.MicroTimestamp"));
    let data = Data::new(schema, Value::Struct(vec![7_000_i64.into()]));
    let settings =
        [("field", "n"), ("target.type", "Timestamp"), ("unix.precision", "milliseconds")];
    for (settings, millis) in [(&settings[..2], 7), (&settings[..], 7_000)] {
        let record = apply("TimestampConverter$Value", settings, data.clone());
        assert_eq!(first(&record.value.value), &Value::Timestamp(millis));
    }
}
