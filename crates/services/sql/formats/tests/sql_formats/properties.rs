//! Random rows survive each format, and damaged records never cause more than an error.

use crate::Topic;
use headwater_formats::{Decimal, Value};
use headwater_sql_formats::{Format, NullForm};
use headwater_sql_syntax::SqlType;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, TestRunner};

const FLAT: &str = "a STRING, b BOOLEAN, c INT, d BIGINT, e DOUBLE, f DECIMAL(12,3), g BYTES, \
    h DATE, i TIME, j TIMESTAMP";
const NESTED: &str =
    "k ARRAY<STRUCT<x STRING, y ARRAY<DECIMAL(12,3)>>>, l MAP<STRING, STRUCT<x INT>>";

/// Strings and bytes are not empty, and lists are not null, because some formats cannot tell the two
/// apart.
fn value(ty: &SqlType) -> BoxedStrategy<Value> {
    match ty {
        SqlType::Boolean => any::<bool>().prop_map_into().boxed(),
        SqlType::Integer => any::<i32>().prop_map_into().boxed(),
        SqlType::BigInt => any::<i64>().prop_map_into().boxed(),
        SqlType::Double => any::<f64>().prop_map_into().boxed(),
        SqlType::String => "[a-c,\"\\\\ \n\r\0é😀]{1,6}".prop_map_into().boxed(),
        SqlType::Bytes => vec(any::<u8>(), 1..6).prop_map(|it| Value::Bytes(it.into())).boxed(),
        SqlType::Date => (-700_000..2_000_000).prop_map(Value::Date).boxed(),
        SqlType::Time => (0..86_400_000).prop_map(Value::Time).boxed(),
        SqlType::Timestamp => (-1_i64 << 45..1 << 45).prop_map(Value::Timestamp).boxed(),
        SqlType::Decimal { .. } => (-999_999_999_999_i128..=999_999_999_999)
            .prop_map(|unscaled| Decimal::new(unscaled, 3).unwrap().into())
            .boxed(),
        SqlType::Array(item) => vec(value(item), 0..3).prop_map(Value::Array).boxed(),
        SqlType::Map(_, item) => btree_map("[a-c]{0,2}", value(item), 0..3)
            .prop_map(|map| Value::Map(map.into_iter().map(|(k, v)| (k.into(), v)).collect()))
            .boxed(),
        SqlType::Struct(fields) => {
            row(fields.iter().map(|it| &it.1)).prop_map(Value::Struct).boxed()
        }
    }
}

fn row<'a>(types: impl Iterator<Item = &'a SqlType>) -> Vec<BoxedStrategy<Value>> {
    let field = |ty: &SqlType| match ty {
        SqlType::Array(_) | SqlType::Map(..) => value(ty),
        _ => prop_oneof![1 => Just(Value::Null), 4 => value(ty)].boxed(),
    };
    types.map(field).collect()
}

#[test]
fn a_row_survives_each_format_and_damage_is_only_a_bad_record() {
    use Format::{Avro, Delimited, Json, JsonSr, Protobuf, ProtobufNosr};
    let all = format!("{FLAT}, {NESTED}");
    let mut topics = vec![Topic::values(Delimited, FLAT), Topic::values(JsonSr, "a STRING, c INT")];
    topics.extend([Json, JsonSr, Avro].map(|format| Topic::values(format, &all)));
    for (format, nulls) in [(Protobuf, NullForm::Optional), (ProtobufNosr, NullForm::Wrapper)] {
        let mut topic = Topic::values(format, &all);
        topic.spec.nulls = Some(nulls);
        topics.push(topic);
    }
    for topic in topics {
        let reader = topic.layout().reader(&topic.registry).unwrap();
        let writer = topic.layout().writer(&topic.registry).unwrap();
        let inputs = (row(topic.columns.iter().map(|it| &it.ty)), vec(any::<(Index, u8)>(), 8));
        let config = Config { cases: 100, failure_persistence: None, ..Config::default() };
        let outcome = TestRunner::new(config).run(&inputs, |(row, damages)| {
            let (bytes, mut read) = (writer.to_bytes(&row)?.unwrap(), Vec::new());
            reader.read(&bytes, &mut read)?;
            prop_assert_eq!(read, row);
            for (index, byte) in damages.into_iter().filter(|_| !bytes.is_empty()) {
                let mut changed = bytes.to_vec();
                *index.get_mut(&mut changed) = byte;
                for damaged in [changed.into(), bytes.slice(..index.index(bytes.len()))] {
                    let error = reader.read(&damaged, &mut Vec::new()).err();
                    prop_assert!(error.is_none_or(|error| error.is_bad_record()));
                }
            }
            Ok(())
        });
        assert!(outcome.is_ok(), "{}: {outcome:?}", topic.spec.format);
    }
}

#[test]
fn a_bare_key_of_each_type_survives_the_formats_with_schemas() {
    let mut runner = TestRunner::deterministic();
    for format in [Format::Avro, Format::JsonSr] {
        for column in FLAT.split(", ").chain(["k ARRAY<STRING>", "k STRUCT<x INT>"]) {
            let keys = Topic::keys(format, column);
            let row = [value(&keys.columns[0].ty).new_tree(&mut runner).unwrap().current()];
            assert_eq!(keys.row(keys.bytes(&row)), row, "{format} {column}");
        }
    }
}

#[test]
fn filling_nulls_gives_the_row_that_protobuf_reads_back() {
    let mut runner = TestRunner::deterministic();
    for nulls in [None, Some(NullForm::Optional), Some(NullForm::Wrapper)] {
        let mut topic = Topic::values(Format::ProtobufNosr, &format!("{FLAT}, {NESTED}"));
        topic.spec.nulls = nulls;
        let rows = row(topic.columns.iter().map(|it| &it.ty));
        let mut rows =
            Vec::from_iter((0..5).map(|_| rows.new_tree(&mut runner).unwrap().current()));
        rows.push(vec![Value::Null; topic.columns.len()]);
        for mut row in rows {
            let read = topic.row(topic.bytes(&row));
            row.iter_mut().zip(&topic.columns).for_each(|(it, c)| topic.spec.fill_nulls(it, &c.ty));
            assert_eq!(read, row, "{nulls:?}");
        }
    }
}
