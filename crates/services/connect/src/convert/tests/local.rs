//! The converters without a registry. The expected texts are those of Apache Kafka 4.3.1.

use super::*;

#[test]
fn a_class_has_three_names_and_an_unknown_one_lists_all() {
    for class in ["org.apache.kafka.connect.json.JsonConverter", "JsonConverter", "Json"] {
        assert!(Class::find(class, false) == Ok(Class::Json));
    }
    assert!(Class::find("Simple", true) == Ok(Class::SimpleHeader));
    for class in ["", "SimpleHeaderConverter", "com.example.JsonConverter"] {
        assert!(refusal(class, "").contains("AvroConverter, JsonSchemaConverter"));
    }
    assert!(HeaderConverter::new("AvroConverter", &Properties::new()).is_err());
    assert!(refusal("String", "converter.encoding=UTF-16").starts_with("converter.encoding"));
    assert!(refusal("Json", "schema.content={}").starts_with("schema.content"));
    assert_eq!(plugins().len(), 23);
}

#[test]
fn a_misspelt_setting_gets_a_warning() {
    let found = warnings("Json", &properties("schema.enable=false decimal.format=NUMERIC"));
    assert!(matches!(&*found, [one] if one.message.ends_with("did you mean schemas.enable?")));
    assert_eq!(warnings("Avro", &properties("schema.registry.ssl.keystore.type=PEM")), []);
}

#[tokio::test]
async fn primitives_have_javas_bytes() {
    let cases: [(_, Value, &[u8]); 8] = [
        ("Boolean", true.into(), &[1]),
        ("Short", (-2_i16).into(), &[255, 254]),
        ("Integer", 258.into(), &[0, 0, 1, 2]),
        ("Long", 1_i64.into(), &[0, 0, 0, 0, 0, 0, 0, 1]),
        ("Float", 1_f32.into(), &[0x3f, 0x80, 0, 0]),
        ("Double", 1_f64.into(), &[0x3f, 0xf0, 0, 0, 0, 0, 0, 0]),
        ("ByteArray", Bytes::from_static(&[255]).into(), &[255]),
        ("String", "é".into(), "é".as_bytes()),
    ];
    for (class, value, bytes) in cases {
        let (mut converter, data) = (converter(class, ""), Data::schemaless(value));
        assert_eq!(encode(&mut converter, &data).await.unwrap().unwrap(), bytes);
        assert_eq!(round_trip(&mut converter, &data).await.value, data.value);
        assert_eq!(encode(&mut converter, &Data::NULL).await, Ok(None));
        let null = converter.decode("t", None).await.unwrap();
        assert!(null.value.is_null() && null.schema.unwrap().is_optional());
        let wrong = encode(&mut converter, &Data::schemaless(1_i8)).await;
        assert_eq!(wrong.is_ok(), class == "String");
        let wrong = converter.decode("t", Some(&Bytes::from_static(&[255; 3]))).await;
        assert_eq!(wrong.is_ok(), matches!(class, "String" | "ByteArray"));
    }
}

#[tokio::test]
async fn json_has_an_envelope_unless_it_is_turned_off() {
    let note = of(Type::String).optional().default_value("none");
    let order = data(record("o", [("note", note)]), vec![Value::Null]);
    let text = async |settings, data: &Data| {
        let bytes = encode(&mut converter("Json", settings), data).await.unwrap();
        bytes.map(|it| String::from_utf8(it.into()).unwrap())
    };
    let envelope = r#"{"schema":{"type":"struct","fields":[{"type":"string","optional":true,"default":"none","field":"note"}],"optional":false,"name":"o"},"payload":{"note":"none"}}"#;
    assert_eq!(text("replace.null.with.default=true", &order).await.unwrap(), envelope);
    let settings = "schemas.enable=false replace.null.with.default=false";
    assert_eq!(text(settings, &order).await.unwrap(), r#"{"note":null}"#);
    assert_eq!(text("", &Data::NULL).await, None);
    let null = Data::new(of(Type::Int8).optional().build().unwrap(), Value::Null);
    assert_eq!(text(settings, &null).await.unwrap(), "null");
    assert_eq!(round_trip(&mut converter("Json", ""), &order).await.schema, order.schema);

    let read = async |settings, text: &'static str| {
        converter("Json", settings).decode("t", Some(&text.into())).await
    };
    assert_eq!(shown(&read(settings, r#"{"a":[1,2.5]}"#).await.unwrap()), "{a=[1, 2.5]}");
    assert_eq!(read(settings, "").await, Ok(Data::NULL));
    assert!(read("", r#"{"a":1}"#).await.unwrap_err().to_string().contains("schemas.enable"));
    assert!(read("", "\0\0\0\0\x01").await.unwrap_err().to_string().contains("AvroConverter"));
    let fixed = read(r#"schema.content={"type":"int16"}"#, "7").await;
    assert_eq!(fixed, Ok(Data::new(plain(Type::Int16), 7_i16)));
}

fn header_text(data: &Data) -> Result<String, ConvertError> {
    let mut out = Vec::new();
    HeaderConverter::new("Simple", &Properties::new()).unwrap().encode("t", "h", data, &mut out)?;
    Ok(String::from_utf8(out).unwrap())
}

fn header(text: &str) -> Data {
    let mut converter = HeaderConverter::new("Simple", &Properties::new()).unwrap();
    converter.decode("t", "h", Some(&text.to_owned().into())).unwrap()
}

#[test]
fn a_struct_has_javas_texts() {
    let fields = [
        ("id", of(Type::Int32)),
        ("n", of(Type::String).optional()),
        ("t", of(Type::String)),
        ("l", SchemaBuilder::array(plain(Type::Float64))),
        ("m", SchemaBuilder::map(plain(Type::String), plain(Type::Boolean))),
        ("d", SchemaBuilder::date()),
        ("ts", SchemaBuilder::timestamp()),
        ("p", SchemaBuilder::decimal(2)),
    ];
    let values = vec![
        1.into(),
        Value::Null,
        r#"a"b\"#.into(),
        Value::Array(vec![1e10.into(), f64::NAN.into()]),
        Value::Map(vec![("k".into(), true.into())]),
        Value::Date(3),
        Value::Timestamp(1_709_202_030_400),
        Value::Decimal("1.50".parse().unwrap()),
    ];
    let all = data(record("all", fields), values);
    assert_eq!(
        shown(&all),
        r#"Struct{id=1,t=a"b\,l=[1.0E10, NaN],m={k=true},d=Sun Jan 04 00:00:00 UTC 1970,ts=Thu Feb 29 10:20:30 UTC 2024,p=1.50}"#
    );
    assert_eq!(
        header_text(&all).unwrap(),
        r#"{"id":1,"n":null,"t":"a\"b\\","l":[1.0E10,NaN],"m":{"k":true},"d":1970-01-04,"ts":2024-02-29T10:20:30.400Z,"p":1.50}"#
    );
    assert_eq!(header_text(&Data::schemaless(Bytes::from_static(&[1, 2]))).unwrap(), "AQI=");
    for value in [Value::Date(i32::MAX), Value::Timestamp(i64::MIN), all.value] {
        assert!(header_text(&Data::schemaless(value)).is_err());
    }
}

/// The type that a header gets, and its text when it is written again.
fn inferred(text: &str) -> String {
    let data = header(text);
    let inner = data.schema.as_ref().and_then(|it| Some(format!("<{}>", it.value_schema()?)));
    format!(
        "{}{} {}",
        data.value.type_name(),
        inner.unwrap_or_default(),
        header_text(&data).unwrap()
    )
}

#[test]
fn a_header_gets_javas_type() {
    for (text, expected) in [
        ("null", "null "),
        (" true ", "boolean true"),
        ("007", "int8 7"),
        ("+5", "int8 5"),
        ("-129", "int16 -129"),
        ("70000", "int32 70000"),
        ("3000000000", "int64 3000000000"),
        ("1.0", "int8 1"),
        ("1e3", "int16 1000"),
        ("1.5", "float32 1.5"),
        ("1e30", "float32 1.0E30"),
        ("1e300", "float64 1.0E300"),
        ("12345678901234567890123", "decimal 12345678901234567890123"),
        ("2024-02-29", "date 2024-02-29"),
        ("10:20:30.400Z", "time 10:20:30.400Z"),
        ("2024-02-29T10:20:30.400Z", "timestamp 2024-02-29T10:20:30.400Z"),
        ("[]", "array []"),
        ("[1,300]", "array<int16> [1,300]"),
        ("[1, 2.5]", "array<float32> [1.0,2.5]"),
        (r#"[1,"a"]"#, r#"array [1,"a"]"#),
        (r#"["2024-02-29"]"#, "array<date> [2024-02-29]"),
        ("[[1],[2]]", "array<array> [[1],[2]]"),
        (r#"{"a":1}"#, r#"map<int8> {"a":1}"#),
        (r#"{"a":1,"b":"x"}"#, r#"map {"a":1,"b":"x"}"#),
        ("{1:true}", "map<boolean> {1:true}"),
    ] {
        assert_eq!(inferred(text), expected);
    }
    for text in ["", " ", "True", "truely", "1 2", "\"q\"", "[a]", ".5", "NaN", "0x10"] {
        assert_eq!(header(text), Data::new(plain(Type::String), text));
    }
}

#[test]
fn a_header_loses_nothing_where_java_does() {
    assert_eq!(inferred("1.23456789012"), "float64 1.23456789012");
    assert_eq!(inferred("0.12345678901234567890"), "decimal 0.12345678901234567890");
    assert_eq!(inferred("1969-12-29"), "date 1969-12-29");
    assert_eq!(inferred(r#"["a\"b"]"#), r#"array<string> ["a\"b"]"#);
    let deep = "[".repeat(50_000);
    for text in ["1,2", "12:30", "[1] x", "2024-02-30", "123e4567", "[\"é", &deep] {
        assert_eq!(header(text).value, text.into());
    }
}
