//! A conversion from JSON keeps the value or fails, and Confluent's form has Confluent's JSON.

use crate::garbage::written;
use bytes::Bytes;
use headwater_formats::JsonForm::{Confluent, Readable, Standard};
use headwater_formats::json::normalize;
use headwater_formats::limits::JSON_SCHEMA_DEFAULTS_BYTES_MAX;
use headwater_formats::{Codec, FormatError, JsonForm, Value};
use headwater_schemas::{ParsedSchema, SchemaType};

const PRICE: &str = "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}";

/// In this file single quotes stand for double quotes.
fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn codec(kind: SchemaType, text: &str) -> Codec {
    Codec::new(&ParsedSchema::parse(kind, &quoted(text), &[]).unwrap()).unwrap()
}

fn avro(text: &str) -> Codec {
    codec(SchemaType::Avro, text)
}

fn proto3(text: &str) -> Codec {
    codec(SchemaType::Protobuf, &format!("syntax = 'proto3'; {text}"))
}

fn record(name: &str, field: &str, kind: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{{'name':'{field}','type':{kind}}}]}}")
}

fn body(codec: &Codec, form: JsonForm, json: &str) -> Result<Bytes, FormatError> {
    written(|out| codec.from_json_with(quoted(json).as_bytes(), form, out))
}

fn shown(codec: &Codec, form: JsonForm, body: &Bytes) -> String {
    let json = written(|out| codec.to_json_with(body, form, out)).unwrap();
    str::from_utf8(&json).unwrap().replace('"', "'")
}

#[track_caller]
fn through(codec: &Codec, form: JsonForm, json: &str) -> String {
    shown(codec, form, &body(codec, form, json).unwrap())
}

#[track_caller]
fn rejects(codec: &Codec, form: JsonForm, json: &str, reason: &str) {
    let error = body(codec, form, json).unwrap_err().to_string();
    assert!(error.contains(reason), "{json}: {error}");
}

#[test]
fn plain_json_is_written_as_jackson_writes_it_but_keeps_all_digits() {
    let normalized = |json: &str| written(|out| normalize(json.as_bytes(), out));
    for (given, expected) in [
        (
            r#" { "M\u00fcller" : [ "\/\u0041\u000a\u001f\u0022\\u" ] } "#,
            r#"{"Müller":["/A\n\u001F\"\\u"]}"#,
        ),
        (r#"["😀","\ud83d\ude00","\ud83d"]"#, r#"["\uD83D\uDE00","\uD83D\uDE00","\uD83D"]"#),
        ("[1.50,1e2,12345678.9,0.00010,-0,-0.0,0e5]", "[1.5,100.0,1.23456789E7,1.0E-4,0,-0.0,0.0]"),
        ("\u{feff}[{},[],null,true]", "[{},[],null,true]"),
    ] {
        assert_eq!(normalized(given).unwrap(), expected);
    }
    for kept in
        ["[0.12345678901234567890,1e999,1e-999,12345678901234567890123]", r#"{"a":1,"a":2}"#]
    {
        assert_eq!(normalized(kept).unwrap(), kept);
    }
    for broken in ["", "[1,]", "01", "1 1", r#""\x""#, &"[".repeat(100_000)] {
        let mut out = vec![7];
        assert!(normalize(broken.as_bytes(), &mut out).is_err());
        assert_eq!(out, [7]);
    }
}

#[test]
fn a_value_without_a_wrapper_takes_the_branch_that_keeps_it() {
    let records = format!("[{},{}]", record("A", "n", "'float'"), record("B", "n", "'double'"));
    for (union, given, expected) in [
        ("['null','float','long']", "1234567891", "{'long':1234567891}"),
        ("['null','float','long']", "1234567900", "{'long':1234567900}"),
        ("['null','float','long']", "1700000000000.0", "{'long':1700000000000}"),
        ("['null','float','long']", "5", "{'float':5.0}"),
        ("['double','long']", "9007199254740993", "{'long':9007199254740993}"),
        ("['float','double']", "0.1", "{'float':0.1}"),
        ("['float','double']", "0.123456789012", "{'double':0.123456789012}"),
        ("['float','double']", "0.33333333333333333333", "{'double':0.3333333333333333}"),
        ("['int','double']", "1.0", "{'double':1.0}"),
        ("['null','int']", "1.0", "{'int':1}"),
        ("['null','float']", "3.141592653589793", "{'float':3.1415927}"),
        (&records, "{'n':0.123456789012}", "{'B':{'n':0.123456789012}}"),
    ] {
        let codec = avro(union);
        for form in [Readable, Standard] {
            let body = body(&codec, form, given).unwrap();
            assert_eq!(shown(&codec, Standard, &body), expected, "{union}");
        }
    }
    rejects(&avro("['null','float']"), Standard, "1234567891", "more digits than a float");
}

#[test]
fn a_union_of_a_json_schema_takes_the_branch_that_keeps_the_number() {
    let codec = codec(SchemaType::Json, "{'oneOf':[{'type':'number'},{'type':'integer'}]}");
    let value = codec.decode(&"9007199254740993".into()).unwrap();
    assert_eq!(value, Value::Struct(vec![Value::Null, Value::Int64(9_007_199_254_740_993)]));
}

#[test]
fn a_decimal_keeps_its_value_and_obeys_its_precision() {
    let (price, optional) = (avro(PRICE), avro(&format!("['null',{PRICE}]")));
    assert_eq!(*body(&optional, Readable, "'12.30'").unwrap(), [2, 4, 0x04, 0xce]);
    for json in ["12.30", r"{'bytes':'\u0004\u00ce'}", r"'\u0004\u00ce'"] {
        assert_eq!(*body(&optional, Confluent, json).unwrap(), [2, 4, 0x04, 0xce]);
    }
    rejects(&optional, Confluent, "'12.30'", "may be a decimal or its bytes");
    rejects(&optional, Confluent, "12.301", "beyond scale 2");
    rejects(&price, Confluent, "'12.30'", "each character counts as a byte");
    assert_eq!(through(&avro(&format!("[{PRICE},'string']")), Standard, "'a'"), "{'string':'a'}");
    for (given, expected) in [("-99.99", "'-99.99'"), ("0e9", "'0.00'"), ("1.500", "'1.50'")] {
        assert_eq!(through(&price, Readable, given), expected);
    }
    for json in ["100", "123456.78", "1e19999"] {
        rejects(&price, Readable, json, "the precision is 4");
    }
}

#[test]
fn avro_takes_whole_numbers_in_any_spelling_and_rejects_each_loss() {
    assert_eq!(through(&avro("'int'"), Confluent, "1.0"), "1");
    assert_eq!(through(&avro("'long'"), Confluent, "9007199254740993.0"), "9007199254740993");
    assert_eq!(
        through(&avro("{'type':'map','values':'int'}"), Standard, "{'a':1,'a':1}"),
        "{'a':1}"
    );
    let local = "{'type':'long','logicalType':'local-timestamp-millis'}";
    for (schema, json, reason) in [
        ("'int'", "1.5", "expected int"),
        ("'long'", "9223372036854775808.0", "expected long"),
        ("'float'", "16777217", "more digits than a float"),
        ("'double'", "9007199254740993", "more digits than a double"),
        ("'float'", "1e39", "beyond the range"),
        ("'float'", "1e-60", "beyond the range"),
        ("'string'", r"'a\ud800'", "half of a surrogate pair"),
        ("{'type':'map','values':'int'}", r"{'\udc00':1}", "half of a surrogate pair"),
        (&record("R", "a", "'int'"), "{'a':1,'a':2}", "a: the object has two different values"),
        (local, "'2026-01-01T10+02:00'", "expected a text"),
        (local, "'2016-12-31T23:59:60'", "expected a text"),
    ] {
        rejects(&avro(schema), Readable, json, reason);
    }
}

#[test]
fn an_unknown_member_is_rejected_with_the_nearest_name() {
    let inner = record("Inner", "count", "'int','default':0");
    let optional = avro(&record("R", "a", &format!("['null',{inner}]")));
    let events = avro(&format!("[{},{inner}]", record("B", "b", "'int'")));
    let message = proto3("message R { I a = 1; } message I { int32 count = 1; }");
    let json_schema = |inner: &str| {
        let a = format!("{{'oneOf':[{{'type':'null'}},{{'type':'object',{inner}}}]}}");
        codec(SchemaType::Json, &format!("{{'properties':{{'a':{a}}}}}"))
    };
    let defaulted = "'properties':{'count':{'type':'integer','default':0}}";
    let closed = json_schema("'properties':{'count':{}},'additionalProperties':false");
    let required = json_schema("'properties':{'count':{}},'required':['count']");
    for form in [Readable, Confluent] {
        for codec in [&optional, &message, &closed, &required, &json_schema(defaulted)] {
            rejects(codec, form, "{'a':{'cuont':1}}", "cuont");
            rejects(codec, form, "{'a':{'cuont':1}}", "; did you mean `count`?");
            rejects(codec, form, "{'a':{'count':1,'count':2}}", "two different values");
        }
        rejects(&optional, form, "{'a':{'Inner':{'count':1,'y':[]}}}", "a.y: the schema has no");
        rejects(&optional, form, "{'a':{'Misspelled':{'count':1}}}", "no such field");
        rejects(&events, form, "{'cuont':1}", "cuont: the schema has no such field; did you mean");

        // An open schema keeps its other members.
        let extensible = json_schema(&format!("{defaulted},'additionalProperties':true"));
        assert!(through(&extensible, form, "{'a':{'cuont':1}}").contains("'cuont':1"));
        let kept = through(&json_schema(defaulted), form, "{'a':{'count':1,'mount':2},'more':3}");
        assert!(kept.contains("'mount':2") && kept.contains("'more':3"), "{kept}");
    }

    let event = body(&events, Confluent, "{'b':1}").unwrap();
    assert_eq!(shown(&events, Standard, &event), "{'B':{'b':1}}");
    assert_eq!(shown(&events, Confluent, &event), "{'b':1}");
}

#[test]
fn confluents_form_of_protobuf_has_json_names_and_the_defaults_of_proto2() {
    let order = proto3(
        "message M { int64 order_id = 1; string name = 2 [json_name = 'buyer']; optional bool b = 3; }",
    );
    let json = "{'orderId':'7','buyer':'x'}";
    assert_eq!(through(&order, Confluent, json), json);
    assert_eq!(through(&order, Standard, json), "{'order_id':'7','name':'x'}");

    let old = codec(
        SchemaType::Protobuf,
        "message M { optional int32 n = 1 [default = 5]; optional string s = 2; optional M m = 3;
         oneof o { int32 a = 4; } }",
    );
    assert_eq!(through(&old, Confluent, "{}"), "{'n':5,'s':''}");
    assert_eq!(through(&old, Readable, "{}"), "{}");
}

#[test]
fn protobuf_takes_scalars_with_or_without_quotes_and_rejects_each_loss() {
    let codec = proto3(
        "message M { oneof o { string s = 1; bool b = 2; int64 long_number = 3; uint64 u = 4; float f = 5;
         double d = 6; E e = 7; google.protobuf.Timestamp at = 8; google.protobuf.Value v = 9;
         google.protobuf.DoubleValue w = 10; N n = 11; } }
         message N { map<int32, int32> m = 1; double d = 2; } enum E { A = 0; B = 1; }",
    );
    for (given, expected) in [
        ("{'s':5}", "{'s':'5'}"),
        ("{'s':true}", "{'s':'true'}"),
        ("{'b':'true'}", "{'b':true}"),
        ("{'longNumber':9007199254740993.0}", "{'longNumber':'9007199254740993'}"),
        ("{'u':'1.8446744073709551615e19'}", "{'u':'18446744073709551615'}"),
        ("{'f':3.4028235e38}", "{'f':3.4028235E38}"),
        ("{'e':'1','s':null}", "{'e':'B'}"),
        ("{'w':'NaN'}", "{'w':'NaN'}"),
        ("{'n':{'d':-0.0}}", "{'n':{'m':{},'d':-0.0}}"),
    ] {
        assert_eq!(through(&codec, Confluent, given), expected);
    }
    for (json, reason) in [
        ("{'longNumber':9223372036854775808}", "longNumber: the value is no int64"),
        ("{'longNumber':1.0000000000000000001}", "no int64"),
        ("{'longNumber':1,'long_number':2}", "two different values"),
        ("{'n':{'m':{'1':1,'01':2}}}", "two different values"),
        ("{'f':1234567891}", "more digits than a float"),
        ("{'f':'1e39'}", "beyond the range"),
        ("{'v':[9007199254740993]}", "more digits than a double"),
        ("{'at':'2026-01-01T00:00:00.0000000001Z'}", "nanoseconds"),
        ("{'at':'2016-12-31T23:59:60Z'}", "leap second"),
        (r"{'s':'\ud800'}", "half of a surrogate pair"),
        ("{'s':'a','b':true}", "the oneof o can hold only one value"),
        ("{'s':{}}", "found object"),
        ("{'b':1}", "expected true or false"),
        ("{'e':'C'}", "no constant C"),
    ] {
        rejects(&codec, Readable, json, reason);
    }
}

#[test]
fn protobuf_schemas_that_only_java_accepts_have_a_codec() {
    let twins =
        proto3("enum E { U = 0; X = 1; } enum F { U = 0; X = 2; } message M { E e = 1; F f = 2; }");
    let both = body(&twins, Readable, "{'e':'X','f':'X'}").unwrap();
    assert_eq!(*both, [8, 1, 16, 2]);
    assert_eq!(twins.decode(&both).unwrap(), Value::Struct(vec!["X".into(), "X".into()]));
    assert_eq!(through(&twins, Confluent, "{}"), "{'e':'U','f':'U'}");

    let old =
        "enum E { U = 1; X = 2; } enum F { X = 3; } message M { optional E e = 1 [default = X]; }";
    assert_eq!(through(&codec(SchemaType::Protobuf, old), Confluent, "{}"), "{'e':'X'}");

    // An absent field has the first constant, so a zero must be written.
    let late_zero = proto3("message M { E e = 1; enum E { A = 1; Z = 0; } }");
    assert_eq!(through(&late_zero, Readable, "{}"), "{'e':'A'}");
    assert_eq!(through(&late_zero, Readable, "{'e':'Z'}"), "{'e':'Z'}");
    for value in ["A", "Z"].map(|name| Value::Struct(vec![name.into()])) {
        let body = written(|out| late_zero.encode(&value, out)).unwrap();
        assert_eq!(late_zero.decode(&body).unwrap(), value);
    }
    let no_zero = proto3("message M { E e = 1; enum E { A = 1; } }");
    assert_eq!(through(&no_zero, Readable, "{'e':0}"), "{'e':0}");
    rejects(&no_zero, Readable, "{'e':''}", "no constant");

    let names = proto3("message M { int32 a_b = 1; int32 aB = 2; int32 A_b = 3; }");
    let json = "{'a_b':1,'aB':2,'A_b':3}";
    assert_eq!(*body(&names, Readable, json).unwrap(), [8, 1, 16, 2, 24, 3]);
    assert_eq!(through(&names, Readable, json), json);
    assert_eq!(through(&names, Confluent, json), "{'a_b':1,'aB':2,'AB':3}");
}

#[test]
fn nan_in_googles_value_does_not_become_a_string() {
    let codec = proto3("message M { google.protobuf.Value v = 1; }");
    let body = Bytes::from([&[0x0a, 9, 0x11][..], &f64::NAN.to_le_bytes()].concat());
    let error = written(|out| codec.to_json(&body, out)).unwrap_err().to_string();
    assert!(error.contains("cannot hold NaN"), "{error}");
}

#[test]
fn an_any_of_an_unknown_type_keeps_its_bytes() {
    let codec = proto3("message M { int32 n = 1; google.protobuf.Any any = 2; }");
    let foreign = Bytes::from_static(b"\x08\x07\x12\x0b\x0a\x05a/b.C\x12\x02\x08\x01");
    for form in [Readable, Confluent] {
        let json = shown(&codec, form, &foreign);
        assert_eq!(json, "{'n':7,'any':{'@type':'a/b.C','@value':'CAE='}}");
        assert_eq!(body(&codec, form, &json).unwrap(), foreign);
    }
    for any in [
        "{}",
        "{'@type':'a/M','@value':'/w=='}",
        "{'@type':'a/google.protobuf.Duration','value':'1s'}",
    ] {
        let json = format!("{{'n':0,'any':{any}}}");
        assert_eq!(through(&codec, Readable, &json), json);
    }
    rejects(&codec, Readable, "{'any':{'@type':'a/b.C','n':1}}", "does not import the type a/b.C");
}

#[test]
fn confluents_form_of_a_json_schema_has_defaults_and_javas_order() {
    let text = "'properties':{'b':{'default':1},'a':{'type':'string','default':null},
        'c':{'items':{'oneOf':[{'$ref':'#/x'},{'properties':{'k':{'const':'y'},'n':{'default':3}}}]}}},
        'x':{'properties':{'k':{'const':'x'},'n':{'default':2}}}";
    let seven = codec(SchemaType::Json, &format!("{{{text}}}"));
    let given = r"{'z':1.50,'c':[{'k':'\u0078'},{'k':'y'}]}";
    let filled = "{'b':1,'c':[{'k':'x','n':2},{'k':'y','n':3}],'z':1.5}";
    assert_eq!(through(&seven, Confluent, given), filled);
    assert_eq!(through(&seven, Standard, given), given);
    // A `HashMap` with 16 buckets puts `p` (112) before `b` (98).
    assert_eq!(through(&seven, Confluent, "{'b':0,'p':0}"), "{'p':0,'b':0}");
    let modern = format!("{{'$schema':'https://json-schema.org/draft/2020-12/schema',{text}}}");
    assert_eq!(through(&codec(SchemaType::Json, &modern), Confluent, "{'z':1.50}"), "{'z':1.5}");

    let invalid = codec(SchemaType::Json, "{'properties':{'n':{'minimum':1,'default':0}}}");
    assert_eq!(through(&invalid, Confluent, "{}"), "{}");
    rejects(&invalid, Confluent, "{'n':0}", "#/n");
}

#[test]
fn a_required_property_and_a_reference_get_no_default() {
    let references =
        "{'properties':{'a':{'$ref':'#/x'},'b':{'$ref':'#/x','default':2}},'x':{'default':1}}";
    assert_eq!(through(&codec(SchemaType::Json, references), Confluent, "{}"), "{}");

    let required = "{'properties':{'a':{'default':1}},'required':['a']}";
    assert!(body(&codec(SchemaType::Json, required), Confluent, "{}").is_err());
    let union = format!("{{'oneOf':[{required},{{'properties':{{'b':{{'default':2}}}}}}]}}");
    assert_eq!(through(&codec(SchemaType::Json, &union), Confluent, "{}"), "{'b':2}");
}

#[test]
fn the_defaults_of_a_json_schema_have_a_bound() {
    let default = "x".repeat(JSON_SCHEMA_DEFAULTS_BYTES_MAX / 8);
    let text = format!("{{'items':{{'properties':{{'a':{{'default':'{default}'}}}}}}}}");
    let codec = codec(SchemaType::Json, &text);
    let items = |count: usize| format!("[{}]", vec!["{}"; count].join(","));
    assert!(body(&codec, Confluent, &items(7)).unwrap().len() > 7 * default.len());
    for count in [8, 100_000] {
        rejects(&codec, Confluent, &items(count), "the defaults add more than");
    }
}
