//! A null stays null in each converter, unless the config asks for the default.

use super::*;
use headwater_registry::testing::start;
use headwater_registry_client::{Compatibility, Definition};

const JAVAS: &str = "replace.null.with.default=true ignore.default.for.nullables=false optional.for.nullables=false";

fn cart() -> Data {
    let mark = of(Type::String).name("io.debezium.data.Enum").optional().default_value("false");
    let fields = [
        ("discount", of(Type::Int32).optional().default_value(10)),
        ("count", of(Type::Int32).optional()),
        ("zero", of(Type::Int32).optional()),
        ("snapshot", mark.parameter("allowed", "true,last_in_data_collection,false")),
    ];
    data(record("Cart", fields), vec![Value::Null, Value::Null, 0.into(), Value::Null])
}

async fn back(class: &str, settings: &str) -> String {
    let (mut both, mut out) = (converter(class, settings), Vec::new());
    both.encode(class, &cart(), &mut out).await.unwrap();
    shown(&both.decode(class, Some(&out.into())).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_explicit_setting_replaces_a_null() {
    let registry = start().await.unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    for class in ["Json", "Avro", "JsonSchema", "Protobuf"] {
        // The subject gets Java's schema first, as it does before an upgrade.
        let count = if class == "Protobuf" { "count=0," } else { "" };
        let expected = format!("Struct{{discount=10,{count}zero=0,snapshot=false}}");
        assert_eq!(back(class, &format!("{url} {JAVAS}")).await, expected, "{class}");
        assert_eq!(back(class, &url).await, "Struct{zero=0,snapshot=false}", "{class}");
        let never = "replace.null.with.default=false ignore.default.for.nullables=true";
        assert_eq!(back(class, &format!("{url} {never}")).await, "Struct{zero=0}", "{class}");
    }
}

#[tokio::test]
async fn json_tells_a_missing_field_from_null() {
    let schema =
        r#"{"type":"struct","fields":[{"field":"n","type":"int32","optional":true,"default":1}]}"#;
    let mut reader = converter("Json", &format!("schema.content={schema}"));
    for (json, expected) in [("{}", "Struct{n=1}"), (r#"{"n":null}"#, "Struct{}")] {
        assert_eq!(shown(&reader.decode("t", Some(&json.into())).await.unwrap()), expected);
    }
}

#[test]
fn a_header_keeps_its_nulls() {
    for (settings, start) in
        [("", r#"{"discount":null"#), ("replace.null.with.default=true", r#"{"discount":10"#)]
    {
        let mut converter = HeaderConverter::new("Simple", &properties(settings)).unwrap();
        let mut out = Vec::new();
        converter.encode("t", "h", &cart(), &mut out).unwrap();
        assert!(out.starts_with(start.as_bytes()), "{settings}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registrys_schema_gives_a_null_no_default() {
    let registry = start().await.unwrap();
    let text = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int","default":4}]}"#;
    let client = RegistryClient::new(&registry.url()).unwrap();
    client.register("t-value", &Definition::new(SchemaType::Avro, text)).await.unwrap();
    let null = data(record("R", [("n", of(Type::Int32).optional())]), vec![Value::Null]);
    let url = format!("schema.registry.url={}", registry.url());
    let latest = format!("{url} use.latest.version=true");
    let error = encode(&mut converter("Avro", &latest), &null).await.unwrap_err();
    assert!(error.to_string().starts_with("n: the registry's schema allows no null"), "{error}");
    let mut javas = converter("Avro", &format!("{latest} ignore.default.for.nullables=false"));
    assert_eq!(shown(&round_trip(&mut javas, &null).await), "Struct{n=4}");

    let other = data(record("R", [("added", of(Type::Int32))]), vec![1.into()]);
    let error = encode(&mut converter("Avro", &url), &other).await.unwrap_err().to_string();
    assert!(error.contains(r#"PUT /config/t-value {"compatibility": "NONE"}"#), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_has_javas_bytes_unless_the_config_keeps_its_nulls() {
    let registry = start().await.unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    let never = "replace.null.with.default=false ignore.default.for.nullables=true";
    for class in ["Json", "Avro", "JsonSchema", "Protobuf"] {
        let key = async |part, more: &str| {
            let settings = properties(&format!("{url} {more}"));
            let (mut writer, mut out) =
                (Converter::new(class, &settings, part).unwrap(), Vec::new());
            writer.encode(class, &cart(), &mut out).await.unwrap();
            out
        };
        // The same schema has the same id in each subject.
        let javas = key(Part::Value, JAVAS).await;
        assert_eq!(key(Part::Key, "").await, javas, "{class}");
        assert_ne!(key(Part::Key, never).await, javas, "{class}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn protobuf_continues_with_a_subject_that_has_no_labels() {
    let registry = start().await.unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    let written = async |more: &str| {
        encode(&mut converter("Protobuf", &format!("{url} {more}")), &cart())
            .await
            .unwrap()
            .unwrap()
    };
    let old = written(JAVAS).await;
    for more in ["auto.register.schemas=false", "use.latest.version=true"] {
        assert_eq!(written(more).await[..5], old[..5], "{more}");
    }
    let client = RegistryClient::new(&registry.url()).unwrap();
    client.set_config(Some("t-value"), &Compatibility::FullTransitive.into()).await.unwrap();
    assert_ne!(written("").await[..5], old[..5]);
}
