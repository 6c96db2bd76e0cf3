//! Records that lie about their size or nest without end, and schemas that multiply the work.

use super::{body, chain, codec, parse, record, shown};
use bytes::Bytes;
use headwater_formats::limits::{AVRO_VALUES_BASE_MAX, VALUE_DEPTH_MAX};
use headwater_formats::{Codec, Value, schema_text};
use headwater_schemas::SchemaType;

/// The reason for which every reader refuses the body.
fn refusal(schema: &str, body: &[u8]) -> String {
    let (codec, body) = (codec(schema), Bytes::copy_from_slice(body));
    let reason = codec.decode(&body).unwrap_err().reason().to_owned();
    assert_eq!(codec.to_json(&body, &mut Vec::new()).unwrap_err().reason(), reason);
    // The changed text makes the codec resolve the schemas.
    let reader = parse(&schema.replace("\"type\":", "\"other\":1,\"type\":"));
    let resolving = Codec::resolving(&parse(schema), &reader).unwrap();
    assert_eq!(resolving.decode(&body).unwrap_err().reason(), reason);
    reason
}

fn long(number: i64) -> Vec<u8> {
    body(&codec(r#""long""#), &number.to_string()).into()
}

const TOO_MANY: &str = "the record claims more values than its length allows";

#[test]
fn a_huge_length_or_count_is_refused() {
    let array = |items: &str| format!(r#"{{"type":"array","items":{items}}}"#);
    for count in [1 << 30, i64::MAX, i64::MIN] {
        let claim = [long(count), vec![0; 9]].concat();
        for schema in [array(r#""null""#), array(&record("R", "")), array(r#""int""#)] {
            assert_eq!(refusal(&schema, &claim), TOO_MANY);
        }
        assert_eq!(refusal(r#"{"type":"map","values":"null"}"#, &claim), TOO_MANY);
        assert_eq!(
            refusal(r#""string""#, &claim),
            format!("the value claims {count} bytes, and 9 remain")
        );
    }
    let block = long(AVRO_VALUES_BASE_MAX as i64);
    let nulls = codec(&array(r#""null""#)).decode(&[&block[..], &[0]].concat().into());
    assert_eq!(nulls, Ok(Value::Array(vec![Value::Null; AVRO_VALUES_BASE_MAX])));
    assert_eq!(refusal(&array(r#""null""#), &block.repeat(2)), TOO_MANY);
}

#[test]
fn empty_records_cannot_double_without_end() {
    let doubling = chain(60, r#"{"name":"a","type":"@"},{"name":"b","type":"@"}"#);
    assert_eq!(refusal(&doubling, &long(59)), TOO_MANY);
    let defaults =
        chain(60, r#"{"name":"a","type":"@","default":{}},{"name":"b","type":"@","default":{}}"#);
    assert!(Codec::new(&parse(&defaults)).unwrap_err().reason().ends_with("are too large"));
}

#[test]
fn trials_of_branches_cannot_double_without_end() {
    let fields = |union: &str| format!(r#"{{"name":"a","type":{union}}}"#);
    let inner = record("B", &fields(r#"["A","B"]"#));
    let codec = codec(&record("A", &fields(&format!(r#"["A",{inner}]"#))));
    let json = format!("{}1{}", r#"{"a":"#.repeat(60), "}".repeat(60));
    let error = codec.from_json(json.as_bytes(), &mut Vec::new()).unwrap_err();
    assert!(error.reason().ends_with("need too much work"), "{error}");
}

#[test]
fn recursive_data_has_a_depth_bound() {
    let schema = record("List", r#"{"name":"next","type":["null","List"]}"#);
    let links = |count: usize| Bytes::from([vec![2; count - 1], vec![0]].concat());
    let (list, deepest, mut out) = (codec(&schema), links(VALUE_DEPTH_MAX), Vec::new());
    let value = list.decode(&deepest).unwrap();
    list.encode(&value, &mut out).unwrap();
    assert_eq!([&out[..], &body(&list, &shown(&list, &deepest))], [&deepest[..]; 2]);
    let too_deep = "the value nests more than 128 levels deep";
    assert_eq!(list.encode(&Value::Struct(vec![value]), &mut out).unwrap_err().reason(), too_deep);
    for count in [VALUE_DEPTH_MAX + 1, 1_000_000] {
        assert_eq!(refusal(&schema, &links(count)), too_deep);
    }
    assert_eq!(refusal(&record("R", r#"{"name":"again","type":"R"}"#), &[]), too_deep);
}

#[test]
fn a_deep_schema_works_or_is_refused() {
    let nested = |depth, open: &str, close: &str| {
        Codec::new(&parse(&format!("{}\"int\"{}", open.repeat(depth), close.repeat(depth))))
    };
    let deepest = nested(VALUE_DEPTH_MAX, r#"{"type":"array","items":"#, "}").unwrap();
    let json = format!("{}1{}", "[".repeat(VALUE_DEPTH_MAX), "]".repeat(VALUE_DEPTH_MAX));
    let (body, mut again) = (body(&deepest, &json), Vec::new());
    deepest.encode(&deepest.decode(&body).unwrap(), &mut again).unwrap();
    assert_eq!(shown(&deepest, &again.into()), json);
    let (text, _) = schema_text(deepest.schema(), SchemaType::Avro).unwrap();
    assert_eq!(codec(&text).schema(), deepest.schema());
    assert!(nested(200, r#"{"type":"array","items":"#, "}").is_err());
    assert!(nested(100, r#"["int",{"type":"map","values":"#, "}]").is_err());
}

#[test]
fn damaged_scalars_are_refused() {
    assert_eq!(refusal(r#""long""#, &[0xff; 11]), "an integer has more than 64 bits");
    assert_eq!(refusal(r#""int""#, &long(1 << 31)), "the integer 2147483648 does not fit 32 bits");
    assert_eq!(refusal(r#""boolean""#, &[2]), "a boolean is neither 0 nor 1");
    assert_eq!(refusal(r#""string""#, &[2, 0xff]), "the string is not UTF-8");
    assert_eq!(
        refusal(r#"["null","int"]"#, &[4]),
        "position 2 is not among the 2 branches or symbols"
    );
}

#[test]
fn blocks_with_sizes_and_trailing_bytes_are_read_as_in_java() {
    let codec = codec(r#"{"type":"array","items":"int"}"#);
    let body = Bytes::from_static(&[3, 4, 2, 4, 2, 6, 0, 0xff]);
    assert_eq!(codec.decode(&body), Ok(Value::Array(vec![1.into(), 2.into(), 3.into()])));
    assert_eq!(shown(&codec, &body), "[1,2,3]");
}
