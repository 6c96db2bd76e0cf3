//! The JSON for people.

use super::{body, codec, record, shown};

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

const MONEY: &str =
    r#"{"type":"fixed","name":"M","size":3,"logicalType":"decimal","precision":6,"scale":2}"#;

#[test]
fn logical_types_are_readable() {
    for (schema, given, json) in [
        (logical("int", "date"), "19000", r#""2022-01-08""#),
        (logical("int", "date"), "2932896", r#""9999-12-31""#),
        (logical("int", "date"), "2932897", "2932897"),
        (logical("int", "time-millis"), "3723004", r#""01:02:03.004""#),
        (logical("long", "time-micros"), r#""01:02""#, r#""01:02:00.000000""#),
        (logical("long", "timestamp-millis"), "-1", r#""1969-12-31T23:59:59.999Z""#),
        (
            logical("long", "timestamp-micros"),
            r#""2026-01-01T02:00:00+02:00""#,
            r#""2026-01-01T00:00:00.000000Z""#,
        ),
        (logical("long", "local-timestamp-nanos"), "1", r#""1970-01-01T00:00:00.000000001""#),
        (MONEY.into(), "-1.5", r#""-1.50""#),
        (r#""long""#.into(), "9223372036854775807", "9223372036854775807"),
        (r#""float""#.into(), r#""NaN""#, r#""NaN""#),
        (r#""bytes""#.into(), r#""AP8=""#, r#""AP8=""#),
    ] {
        let codec = codec(&schema);
        assert_eq!(shown(&codec, &body(&codec, given)), json);
        assert_eq!(body(&codec, json), body(&codec, given));
    }
    assert_eq!(*body(&codec(MONEY), "-1.5"), [0xff, 0xff, 0x6a]);
}

#[test]
fn a_union_has_a_wrapper_only_where_it_needs_one() {
    let two_records =
        format!("[{},{}]", record("a.A", ""), record("a.B", r#"{"name":"b","type":"int"}"#));
    for (schema, given, json) in [
        (r#"["null","string"]"#, r#"{"string":"a"}"#, r#""a""#),
        (r#"["null","string","int"]"#, "7", "7"),
        (r#"["null","int","long"]"#, "null", "null"),
        (r#"["int","long"]"#, "7", r#"{"int":7}"#),
        (r#"["int","long"]"#, "3000000000", r#"{"long":3000000000}"#),
        (r#"["bytes","string"]"#, r#""abcd""#, r#"{"string":"abcd"}"#),
        (r#"["double","string"]"#, r#"{"double":"NaN"}"#, r#"{"double":"NaN"}"#),
        (r#"["double","string"]"#, r#""NaN""#, r#""NaN""#),
        (r#"["null",{"type":"map","values":"int"}]"#, r#"{"k":1}"#, r#"{"k":1}"#),
        (
            r#"["null",{"type":"map","values":"int"}]"#,
            r#"{"map":{"map":1}}"#,
            r#"{"map":{"map":1}}"#,
        ),
        (&two_records, r#"{"b":1}"#, r#"{"a.B":{"b":1}}"#),
    ] {
        let codec = codec(schema);
        assert_eq!(shown(&codec, &body(&codec, given)), json, "{schema}");
        assert_eq!(body(&codec, json), body(&codec, given));
    }
}

#[test]
fn defaults_fill_the_missing_fields() {
    let codec = codec(&record(
        "R",
        r#"{"name":"a","type":"int"},{"name":"b","type":"bytes","default":"\u00ff"},
           {"name":"c","type":["null","string"],"default":null},{"name":"d","type":"double","default":"NaN"}"#,
    ));
    assert_eq!(
        shown(&codec, &body(&codec, r#"{"c":"x","a":1}"#)),
        r#"{"a":1,"b":"/w==","c":"x","d":"NaN"}"#
    );
}

#[test]
fn a_refusal_names_the_field() {
    let fields = format!(
        r#"{{"name":"n","type":"int"}},{{"name":"m","type":{MONEY},"default":"abc"}},{{"name":"d","type":{},"default":0}}"#,
        logical("int", "date")
    );
    let items = format!(r#"{{"type":"array","items":["null",{}]}}"#, record("Item", &fields));
    let codec = codec(&record("R", &format!(r#"{{"name":"items","type":{items}}}"#)));
    for (item, reason) in [
        ("{}", ".n: the field is missing, and it has no default"),
        (r#"{"n":1,"x":2}"#, ".x: the schema has no such field; did you mean `n`?"),
        (r#"{"n":"1"}"#, ".n: expected int, found string"),
        (r#"{"n":2147483648}"#, ".n: expected int, found number"),
        (r#"{"n":1,"m":0.001}"#, ".m: the decimal has digits beyond scale 2"),
        (r#"{"n":1,"m":1e9}"#, ".m: the decimal has 12 digits at scale 2, and the precision is 6"),
        (
            r#"{"n":1,"d":"2026-01-01T10:00"}"#,
            r#".d: expected a text such as "1970-01-01" or an integer, found string"#,
        ),
        ("7", ": expected null or Item, found number"),
    ] {
        let json = format!(r#"{{"items":[null,{item}]}}"#);
        let error = codec.from_json(json.as_bytes(), &mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), format!("items[1]{reason}"));
    }
}
