//! Bytes on the wire, JSON, and the bounds.

use super::{decode, encode, from_json, parse, proto3, row, to_json};
use headwater_formats::limits::{PROTOBUF_JSON_DEPTH_MAX, VALUE_DEPTH_MAX};
use headwater_formats::{Codec, Value};
use prost::encoding::bytes::encode as put_bytes;

/// Puts `body` into the field `number`, `levels` times.
fn nest(number: u32, levels: usize, body: Vec<u8>) -> Vec<u8> {
    (0..levels).fold(body, |inner, _| {
        let mut outer = Vec::new();
        put_bytes(number, &inner, &mut outer);
        outer
    })
}

#[test]
fn fields_are_written_by_number_and_zeros_only_with_presence() {
    let codec = proto3(
        "message M { string s = 3; int32 n = 1; optional bool b = 2; repeated int32 r = 4; double d = 5; }",
    );
    let list = Value::Array(vec![3.into(), 270.into()]);
    let value = row(["hi".into(), 150.into(), false.into(), list, 0.0.into()]);
    let bytes = b"\x08\x96\x01\x10\x00\x1a\x02hi\x22\x03\x03\x8e\x02";
    assert_eq!(encode(&codec, &value).unwrap(), bytes);
    assert_eq!(decode(&codec, bytes).unwrap(), value);
    assert_eq!(encode(&codec, &row([const { Value::Null }; 5])).unwrap(), b"");
    let zeros = row(["".into(), 0.into(), Value::Null, Value::Array(vec![]), 0.0.into()]);
    // Field 1 has the wire type of a string here, so it counts as unknown.
    assert_eq!(decode(&codec, b"\x0a\x01x").unwrap(), zeros);
}

#[test]
fn a_nested_length_has_the_shortest_form() {
    let codec = proto3("message M { M m = 1; bytes b = 2; }");
    for length in [125, 126, 16_380, 16_381, 3_000_000] {
        let body = nest(1, 1, nest(2, 1, vec![7; length]));
        assert!(encode(&codec, &decode(&codec, &body).unwrap()).unwrap() == body, "{length}");
    }
}

#[test]
fn proto2_has_groups_and_required_fields() {
    let text = "message M { required int32 id = 1; repeated group G = 2 { optional int32 n = 3 [default = 5]; } }";
    let codec = Codec::new(&parse(text)).unwrap();
    let value = row([0.into(), Value::Array(vec![row([7.into()]), row([Value::Null])])]);
    let bytes = b"\x08\x00\x13\x18\x07\x14\x13\x14";
    assert_eq!(encode(&codec, &value).unwrap(), bytes);
    assert_eq!(decode(&codec, &[b"\x4b\x53\x54\x4c", &bytes[..]].concat()).unwrap(), value);
    assert_eq!(from_json(&codec, &to_json(&codec, bytes).unwrap()).unwrap(), bytes);
    assert_eq!(decode(&codec, b"").unwrap_err().path(), "id");
    assert_eq!(from_json(&codec, "{}").unwrap_err().path(), "id");
    assert_eq!(encode(&codec, &row([Value::Null, Value::Null])).unwrap_err().path(), "id");
}

#[test]
fn logical_types_are_converted_and_merged() {
    let codec = proto3(
        "message M { google.protobuf.Timestamp at = 1; google.type.Date day = 2;
         google.type.TimeOfDay time = 3; confluent.type.Decimal sum = 4; }",
    );
    let sum = Value::Decimal("-1.50".parse().unwrap());
    let value = row([Value::Timestamp(-1), Value::Date(19_782), Value::Time(3_723_004), sum]);
    let body = encode(&codec, &value).unwrap();
    let json = r#"{"at":"1969-12-31T23:59:59.999Z","day":{"year":2024,"month":2,"day":29},
        "time":{"hours":1,"minutes":2,"seconds":3,"nanos":4000000},
        "sum":{"value":"/2o=","precision":3,"scale":2}}"#;
    assert_eq!(to_json(&codec, &body).unwrap(), json.replace(['\n', ' '], ""));
    assert_eq!(decode(&codec, &body).unwrap(), value);

    let merged = decode(&codec, b"\x0a\x02\x08\x05\x0a\x04\x10\x80\x89\x7a").unwrap();
    assert_eq!(merged, row([Value::Timestamp(5_002), Value::Null, Value::Null, Value::Null]));
    let error =
        decode(&codec, &from_json(&codec, r#"{"day":{"year":2023,"month":2,"day":29}}"#).unwrap());
    assert_eq!(error.unwrap_err().to_string(), "day: [2023, 2, 29] is not a valid date");
    for (slot, beyond) in
        [Value::Timestamp(i64::MAX), Value::Date(i32::MIN), Value::Time(-1)].into_iter().enumerate()
    {
        let mut slots = vec![Value::Null; 4];
        slots[slot] = beyond;
        assert!(encode(&codec, &Value::Struct(slots)).unwrap_err().reason().contains("beyond"));
    }
}

#[test]
fn a_value_that_does_not_fit_is_refused_with_its_path() {
    let codec = proto3(
        "message M { oneof o { int32 a = 1; int32 b = 2; } repeated uint32 u = 3; E e = 4; enum E { X = 0; } }",
    );
    let list = |item| Value::Array(vec![0_i64.into(), item]);
    for (slot, value, error) in [
        (0, row([1.into(), 2.into()]), "o_0: a oneof can hold only one value"),
        (0, row([1.into()]), "a: expected 2 fields, found 1"),
        (0, 1.into(), "o_0: expected struct, found int32"),
        (1, list((-1_i64).into()), "u[1]: -1 is no uint32"),
        (1, list(Value::Null), "u[1]: expected int64, found null"),
        (2, "Y".into(), "e: the enum has no constant Y"),
    ] {
        let mut slots = vec![Value::Null; 3];
        slots[slot] = value;
        assert_eq!(encode(&codec, &Value::Struct(slots)).unwrap_err().to_string(), error);
    }
    assert_eq!(encode(&codec, &row([])).unwrap_err().reason(), "expected 3 fields, found 0");
}

#[test]
fn json_shows_defaults_takes_both_spellings_and_refuses_unknown_fields() {
    let codec = proto3("message M { int64 order_id = 1; string note = 2; M next = 3; }");
    assert_eq!(to_json(&codec, b"\x08\x07").unwrap(), r#"{"order_id":"7","note":""}"#);
    for json in [r#"{"order_id":"7"}"#, r#"{"orderId":7}"#] {
        assert_eq!(from_json(&codec, json).unwrap(), b"\x08\x07");
    }
    assert!(from_json(&codec, r#"{"other":1}"#).unwrap_err().reason().contains("other"));
    assert!(from_json(&codec, "{} {}").is_err());
}

#[test]
fn a_damaged_record_is_refused() {
    let codec = proto3("message M { string s = 1; repeated fixed32 r = 2; }");
    for (body, reason) in [
        (&b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x7f"[..], "but 0 remain"),
        (b"\x0a\x01\xff", "not UTF-8"),
        (b"\x12\x03abc", "ends inside a number"),
        (b"\x18\xff", "varint has no end"),
        (b"\x00\x00", "invalid number"),
        (b"\x1f", "wire type 7"),
        (b"\x1b\x24", "wire type 4"),
        (b"\x1b", "group has no end"),
        (&[0x1b; 100_000], "levels deep"),
    ] {
        assert!(decode(&codec, body).unwrap_err().reason().contains(reason), "{reason}");
        assert!(to_json(&codec, body).is_err());
    }
}

#[test]
fn depth_is_bounded() {
    let codec = proto3("message M { M m = 1; repeated M list = 2; google.protobuf.Any any = 3; }");
    let deepest = nest(1, VALUE_DEPTH_MAX - 1, vec![]);
    let value = decode(&codec, &deepest).unwrap();
    assert_eq!(encode(&codec, &value).unwrap(), deepest);
    assert!(encode(&codec, &row([value, Value::Null, Value::Null])).is_err());
    for levels in [VALUE_DEPTH_MAX, 5_000] {
        for number in [1, 2] {
            let body = nest(number, levels, vec![]);
            assert!(decode(&codec, &body).unwrap_err().reason().contains("levels deep"));
            assert!(to_json(&codec, &body).is_err());
        }
    }
    let deepest = nest(2, PROTOBUF_JSON_DEPTH_MAX - 1, vec![]);
    assert_eq!(from_json(&codec, &to_json(&codec, &deepest).unwrap()).unwrap(), deepest);
    for levels in [PROTOBUF_JSON_DEPTH_MAX, 126, 100_000] {
        assert!(
            from_json(&codec, &(r#"{"m":"#.repeat(levels) + "{}" + &"}".repeat(levels))).is_err()
        );
    }

    let wrap = |inner, _| {
        nest(3, 1, [nest(1, 1, b"type.googleapis.com/M".into()), nest(2, 1, inner)].concat())
    };
    let json = to_json(&codec, &(0..30).fold(vec![], wrap)).unwrap();
    assert_eq!(json.matches("@type").count(), 30);
    assert!(from_json(&codec, &json).is_ok());
    let error = to_json(&codec, &(0..2_000).fold(vec![], wrap)).unwrap_err();
    assert!(error.reason().contains("messages deep"));
}

#[test]
fn a_small_record_cannot_stand_for_a_huge_value() {
    let name = "f".repeat(500);
    let fields: String = (2..1_000).map(|it| format!("int32 {name}{it} = {it};")).collect();
    let codec = proto3(&format!("message M {{ repeated M list = 1; {fields} }}"));
    let body = b"\x0a\x00".repeat(2_000);
    assert!(decode(&codec, &body).unwrap_err().reason().contains("too many absent fields"));
    assert!(to_json(&codec, &body).unwrap_err().reason().contains("too many absent fields"));
}

#[test]
fn a_false_map_entry_is_an_ordinary_message() {
    let codec = proto3(
        "message M { repeated E e = 1; message E { option map_entry = true; float x = 7; } }",
    );
    assert_eq!(to_json(&codec, b"\x0a\x00").unwrap(), r#"{"e":[{"x":0.0}]}"#);
}

#[test]
fn equal_maps_give_equal_bytes_and_equal_text() {
    let codec = proto3(
        "import 'google/protobuf/any.proto'; import 'google/protobuf/struct.proto';
        message M { repeated int32 z = 1; map<string, N> m = 2; repeated N list = 3;
          google.protobuf.Struct free = 4; google.protobuf.Any any = 5; }
        message N { string y = 1; map<int32, bool> x = 2; }",
    );
    let inner = r#""y":"{","x":{"1":true,"2":false,"3":true,"4":true}"#;
    let json = r#"{"z":[2,1],"m":{"a":{N},"b":{N},"c":{N}},"list":[{N},{"y":"","x":{}}],
        "free":{"a":1.5,"b":[{"c":null,"d":"e"}],"fields":true},
        "any":{"@type":"a/N","y":"","x":{"1":true,"2":true,"3":true}}}"#;
    let json = json.replace("{N}", &format!("{{{inner}}}")).replace(['\n', ' '], "");
    let bytes = from_json(&codec, &json).unwrap();
    for _ in 0..20 {
        assert_eq!(from_json(&codec, &json).unwrap(), bytes);
        assert_eq!(to_json(&codec, &bytes).unwrap(), json);
    }
}
