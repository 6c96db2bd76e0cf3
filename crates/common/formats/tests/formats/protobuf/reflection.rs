//! Compares the codec with prost-reflect's `DynamicMessage` on random records.

use super::{decode, encode, from_json, parse, to_json};
use headwater_formats::{Codec, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;
use prost::encoding::encode_varint;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage};
use std::sync::LazyLock;

const SCHEMA: &str = "syntax = 'proto3'; enum E { A = 0; B = 1; C = -1; } message M {
    int32 f1 = 1; sint32 f2 = 2; uint32 f3 = 3; int64 f4 = 4; sint64 f5 = 5; uint64 f6 = 6;
    bool f7 = 7; E f8 = 8; optional int32 f9 = 9; repeated sint64 f10 = 10;
    repeated E f11 = 11 [packed = false];
    fixed32 f12 = 12; sfixed32 f13 = 13; float f14 = 14; repeated fixed32 f15 = 15;
    fixed64 f16 = 16; sfixed64 f17 = 17; double f18 = 18;
    string f19 = 19; bytes f20 = 20; repeated string f21 = 21;
    M f22 = 22; repeated M f23 = 23; map<string, M> f24 = 24; map<int32, E> f25 = 25;
    oneof o { M f26 = 26; int32 f27 = 27; string f300 = 300; } }";

static CODEC: LazyLock<(Codec, MessageDescriptor)> = LazyLock::new(|| {
    let schema = parse(SCHEMA);
    let file = schema.as_protobuf().unwrap().descriptor().unwrap();
    (Codec::new(&schema).unwrap(), file.messages().next().unwrap())
});

fn field(number: u64, wire_type: u64, payload: &[u8]) -> Vec<u8> {
    let mut out = varint(number << 3 | wire_type);
    if wire_type == 2 {
        out.extend(varint(payload.len() as u64));
    }
    [&out, payload].concat()
}

fn varint(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(number, &mut out);
    out
}

/// Valid bodies with fields in any order, repeats, both forms of lists, and unknown fields.
fn bodies() -> impl Strategy<Value = Vec<u8>> {
    let number = || prop_oneof![0..3_u64, Just(u64::MAX), any::<u64>()].prop_map(varint);
    let of = |numbers: &'static [u64]| proptest::sample::select(numbers);
    let scalar = prop_oneof![
        3 => (prop_oneof![1..12_u64, of(&[27, 99])], number()).prop_map(|(n, it)| field(n, 0, &it)),
        1 => (10..12_u64, vec(number(), 0..4)).prop_map(|(n, it)| field(n, 2, &it.concat())),
        1 => (12..16_u64, any::<i16>()).prop_map(|(n, it)| field(n, 5, &f32::from(it).to_le_bytes())),
        1 => (16..19_u64, any::<i32>()).prop_map(|(n, it)| field(n, 1, &f64::from(it).to_le_bytes())),
        1 => (of(&[19, 20, 21, 300, 98]), "\\PC{0,60}").prop_map(|(n, it)| field(n, 2, it.as_bytes())),
        1 => (0..3_u8, number()).prop_map(|(key, it)| field(25, 2, &[&[8, key, 16], &it[..]].concat())),
    ];
    let message = |fields: BoxedStrategy<Vec<u8>>| vec(fields, 0..8).prop_map(|it| it.concat());
    let fields = scalar.prop_recursive(3, 24, 4, move |inner| {
        (of(&[22, 22, 23, 24, 26]), "[ab]?", message(inner)).prop_map(|(number, key, body)| {
            let entry = [field(1, 2, key.as_bytes()), field(2, 2, &body)].concat();
            field(number, 2, if number == 24 { &entry } else { &body })
        })
    });
    message(fields.boxed())
}

/// The value that Confluent's converter makes of a message, with sorted maps.
fn expected(message: &DynamicMessage) -> Value {
    let value =
        |field: FieldDescriptor| match field.supports_presence() && !message.has_field(&field) {
            true => Value::Null,
            false => convert(&message.get_field(&field), &field.kind()),
        };
    let (members, plain): (Vec<_>, _) =
        message.descriptor().fields().partition(|it| it.number() > 25);
    let members: Vec<_> = members.into_iter().map(value).collect();
    let oneof = members.iter().any(|it| !it.is_null()).then_some(Value::Struct(members));
    Value::Struct([oneof.into()].into_iter().chain(plain.into_iter().map(value)).collect())
}

fn convert(value: &prost_reflect::Value, kind: &Kind) -> Value {
    use prost_reflect::Value as Theirs;
    match value {
        Theirs::Bool(it) => (*it).into(),
        Theirs::I32(it) => (*it).into(),
        Theirs::I64(it) => (*it).into(),
        Theirs::U32(it) => i64::from(*it).into(),
        Theirs::U64(it) => (*it as i64).into(),
        Theirs::F32(it) => (*it).into(),
        Theirs::F64(it) => (*it).into(),
        Theirs::String(it) => it.as_str().into(),
        Theirs::Bytes(it) => it.clone().into(),
        Theirs::EnumNumber(number) => match kind.as_enum().unwrap().get_value(*number) {
            Some(constant) => constant.name().into(),
            None => format!("UNKNOWN_ENUM_VALUE_E_{number}").into(),
        },
        Theirs::Message(it) => expected(it),
        Theirs::List(items) => Value::Array(items.iter().map(|it| convert(it, kind)).collect()),
        Theirs::Map(map) => {
            let kind = kind.as_message().unwrap().map_entry_value_field().kind();
            let entry = |(key, it): (&prost_reflect::MapKey, _)| {
                (convert(&key.clone().into(), &kind), convert(it, &kind))
            };
            sorted(Value::Map(map.iter().map(entry).collect()))
        }
    }
}

fn sorted(value: Value) -> Value {
    match value {
        Value::Struct(items) => Value::Struct(items.into_iter().map(sorted).collect()),
        Value::Array(items) => Value::Array(items.into_iter().map(sorted).collect()),
        Value::Map(mut entries) => {
            entries.sort_by_key(|(key, _)| format!("{key:?}"));
            Value::Map(entries.into_iter().map(|(key, it)| (key, sorted(it))).collect())
        }
        other => other,
    }
}

proptest! {
    #[test]
    fn both_read_the_same_and_read_each_others_records(body in bodies()) {
        let (codec, descriptor) = &*CODEC;
        let theirs = |body: &[u8]| DynamicMessage::decode(descriptor.clone(), body).unwrap();
        let ours = |body: &[u8]| sorted(decode(codec, body).unwrap());
        let value = ours(&body);
        codec.schema().check(&value).unwrap();
        prop_assert_eq!(&value, &expected(&theirs(&body)));
        prop_assert_eq!(&value, &ours(&theirs(&body).encode_to_vec()));
        prop_assert_eq!(&value, &expected(&theirs(&encode(codec, &value).unwrap())));
        prop_assert_eq!(&value, &ours(&from_json(codec, &to_json(codec, &body).unwrap()).unwrap()));
    }

    #[test]
    fn a_damaged_record_is_refused_or_gives_a_valid_value(mut body in bodies(), at: usize, byte: u8) {
        let (codec, _) = &*CODEC;
        body.insert(at % (body.len() + 1), byte);
        if let Ok(value) = decode(codec, &body) {
            codec.schema().check(&value).unwrap();
            encode(codec, &value).unwrap();
        }
    }
}
