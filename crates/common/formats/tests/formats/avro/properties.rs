//! Random values, with the `apache-avro` crate as the judge of the bytes.

use super::{body, codec, parse, shown};
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Their;
use apache_avro::writer::datum::GenericDatumWriter;
use bytes::Bytes;
use headwater_formats::{Codec, schema_text};
use headwater_schemas::SchemaType;
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::LazyLock;

const WRITER: &str = r#"{"type":"record","name":"t.All","fields":[
    {"name":"flag","type":"boolean"},
    {"name":"int","type":"int"},
    {"name":"long","type":"long"},
    {"name":"float","type":"float"},
    {"name":"text","type":"string"},
    {"name":"suit","type":{"type":"enum","name":"Suit","symbols":["A","B"]}},
    {"name":"pair","type":{"type":"fixed","name":"Pair","size":2}},
    {"name":"day","type":{"type":"int","logicalType":"date"}},
    {"name":"time","type":{"type":"int","logicalType":"time-millis"}},
    {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
    {"name":"fine","type":{"type":"long","logicalType":"local-timestamp-nanos"}},
    {"name":"any","type":{"type":"array","items":["null","long","double","string","bytes",{"type":"map","values":"string"}]}},
    {"name":"next","type":["null","All"]}]}"#;

const READER: &str = r#"{"type":"record","name":"t.All","fields":[
    {"name":"next","type":["null","All"]},
    {"name":"added","type":{"type":"array","items":"int"},"default":[1,2]},
    {"name":"text","type":"string"},
    {"name":"suit","type":{"type":"enum","name":"Suit","symbols":["C","B","A"]}},
    {"name":"long","type":["null","long"]},
    {"name":"int","type":"double"},
    {"name":"flag","type":"boolean"}]}"#;

static THEIRS: LazyLock<[apache_avro::Schema; 2]> =
    LazyLock::new(|| [WRITER, READER].map(|text| apache_avro::Schema::parse_str(text).unwrap()));
static OURS: LazyLock<Codec> = LazyLock::new(|| codec(WRITER));

fn branch(at: u32, value: Their) -> Their {
    Their::Union(at, Box::new(value))
}

/// Numbers of every length.
fn long() -> impl Strategy<Value = i64> {
    (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift)
}

fn member() -> impl Strategy<Value = Their> {
    let odd = prop::sample::select(vec![f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0]);
    // Their map has no order, so it gets one entry. Its key may look like a wrapper.
    let map =
        ("string|map|k", ".{0,3}").prop_map(|(key, text)| [(key, Their::String(text))].into());
    prop_oneof![
        Just(branch(0, Their::Null)),
        long().prop_map(|number| branch(1, Their::Long(number))),
        prop_oneof![any::<f64>(), odd].prop_map(|number| branch(2, Their::Double(number))),
        "NaN|abcd|.{0,9}".prop_map(|text| branch(3, Their::String(text))),
        vec(any::<u8>(), 0..200).prop_map(|bytes| branch(4, Their::Bytes(bytes))),
        map.prop_map(|map| branch(5, Their::Map(map))),
    ]
}

prop_compose! {
    fn fields()(
        flag: bool, float: f32, pair: [u8; 2], text in "(?s).{0,20}", suit in 0..2_u32,
        longs in [long(), long(), long(), long(), long(), long()], any in vec(member(), 0..5),
    ) -> Vec<(String, Their)> {
        [
            ("flag", Their::Boolean(flag)),
            ("int", Their::Int(longs[0] as i32)),
            ("long", Their::Long(longs[1])),
            ("float", Their::Float(float)),
            ("text", Their::String(text)),
            ("suit", Their::Enum(suit, ["A", "B"][suit as usize].into())),
            ("pair", Their::Fixed(2, pair.into())),
            ("day", Their::Date(longs[2] as i32)),
            ("time", Their::TimeMillis(longs[3] as i32)),
            ("at", Their::TimestampMillis(longs[4])),
            ("fine", Their::LocalTimestampNanos(longs[5])),
            ("any", Their::Array(any)),
        ].map(|(name, value)| (name.to_owned(), value)).into()
    }
}

fn their_bytes(schema: &apache_avro::Schema, value: Their) -> Bytes {
    GenericDatumWriter::builder(schema).build().unwrap().write_value_to_vec(value).unwrap().into()
}

fn bodies() -> impl Strategy<Value = Bytes> {
    vec(fields(), 1..4).prop_map(|links| {
        let link = |next: Option<Their>, mut fields: Vec<_>| {
            fields.push(("next".into(), next.map_or(branch(0, Their::Null), |it| branch(1, it))));
            Some(Their::Record(fields))
        };
        their_bytes(&THEIRS[0], links.into_iter().fold(None, link).unwrap())
    })
}

proptest! {
    #[test]
    fn decoding_and_encoding_gives_their_bytes(theirs in bodies()) {
        let (value, mut ours) = (OURS.decode(&theirs).unwrap(), Vec::new());
        OURS.schema().check(&value).unwrap();
        OURS.encode(&value, &mut ours).unwrap();
        prop_assert_eq!(ours, theirs);
    }

    #[test]
    fn json_loses_nothing(theirs in bodies()) {
        let json = shown(&OURS, &theirs);
        serde_json::from_str::<serde::de::IgnoredAny>(&json).unwrap();
        prop_assert_eq!(body(&OURS, &json), theirs, "{}", json);
    }

    #[test]
    fn the_schema_that_comes_back_from_connect_has_the_same_bytes(theirs in bodies()) {
        static AGAIN: LazyLock<Codec> =
            LazyLock::new(|| codec(&schema_text(OURS.schema(), SchemaType::Avro).unwrap().0));
        let mut ours = Vec::new();
        AGAIN.encode(&OURS.decode(&theirs).unwrap(), &mut ours).unwrap();
        prop_assert_eq!(ours, theirs);
    }

    #[test]
    fn a_reader_gets_what_their_reader_gets(theirs in bodies()) {
        static RESOLVING: LazyLock<Codec> =
            LazyLock::new(|| Codec::resolving(&parse(WRITER), &parse(READER)).unwrap());
        let reader = GenericDatumReader::builder(&THEIRS[0]).reader_schema(&THEIRS[1]).build().unwrap();
        let expected = their_bytes(&THEIRS[1], reader.read_value(&mut &*theirs).unwrap());
        let mut ours = Vec::new();
        RESOLVING.transcode(&theirs, &mut ours).unwrap();
        prop_assert_eq!(ours, expected);
    }

    #[test]
    fn a_cut_record_is_an_error(theirs in bodies(), at: prop::sample::Index) {
        let cut = theirs.slice(..at.index(theirs.len()));
        prop_assert!(OURS.decode(&cut).is_err());
        prop_assert!(OURS.to_json(&cut, &mut Vec::new()).is_err());
        prop_assert!(OURS.transcode(&cut, &mut Vec::new()).is_err());
    }
}
