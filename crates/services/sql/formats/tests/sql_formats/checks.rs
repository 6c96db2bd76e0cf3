//! The checks of a statement's formats, and the stored form of a spec.

use crate::Topic;
use headwater_sql_formats::{Error, Format, FormatSpec, Part};

#[test]
fn a_format_refuses_the_columns_that_it_cannot_hold() {
    let wrapped = |format, columns, wrap| {
        let mut topic = Topic::values(format, columns);
        topic.spec.wrap = Some(wrap);
        topic
    };
    for (topic, reason) in [
        (Topic::keys(Format::Kafka, "a INT, b INT"), "set KEY_FORMAT"),
        (Topic::values(Format::Kafka, "a BOOLEAN"), "A has the type BOOLEAN"),
        (Topic::values(Format::Delimited, "a ARRAY<INT>"), "DELIMITED cannot hold it"),
        (Topic::keys(Format::None, "a INT"), "NONE holds no key columns"),
        (Topic::keys(Format::Json, "a STRUCT<m MAP<STRING, INT>>"), "a key cannot hold a map"),
        (Topic::values(Format::Json, "a ARRAY<MAP<INT, INT>>"), "must be strings"),
        (Topic::values(Format::Avro, "`9 lives` INT"), "AVRO cannot hold the value columns"),
        (Topic::values(Format::Protobuf, "a ARRAY<ARRAY<INT>>"), "directly in an array"),
        (wrapped(Format::Protobuf, "a INT", false), "does not allow WRAP_SINGLE_VALUE=false"),
        (wrapped(Format::Kafka, "a INT", true), "does not allow WRAP_SINGLE_VALUE=true"),
        (wrapped(Format::Json, "a INT, b INT", true), "exactly one value column"),
    ] {
        let error = topic.layout().check().unwrap_err();
        assert!(matches!(&error, Error::Statement(text) if text.contains(reason)), "{error:?}");
    }
}

#[test]
fn an_option_must_be_valid_and_belong_to_the_format() {
    for (format, option, text) in [
        (Format::Delimited, "DELIMITER", ";;"),
        (Format::Delimited, "DELIMITER", " "),
        (Format::Delimited, "DELIMITER", "\""),
        (Format::Json, "DELIMITER", ";"),
        (Format::Json, "SCHEMA_ID", "1"),
        (Format::Avro, "SCHEMA_ID", "one"),
        (Format::Avro, "SCHEMA_FULL_NAME", " "),
        (Format::Protobuf, "PROTOBUF_NULLABLE_REPRESENTATION", "zero"),
    ] {
        let error = FormatSpec::new(format).set(Part::Key, option, text).unwrap_err();
        assert!(error.to_string().starts_with(&format!("KEY_{option} ")), "{error}");
    }
    assert!("yaml".parse::<Format>().unwrap_err().to_string().contains("JSON, JSON_SR, AVRO"));
}

#[test]
fn the_stored_form_of_a_spec_stays() {
    let stored = concat!(
        r#"{"format":"PROTOBUF_NOSR","wrap":true,"delimiter":"|","schema_id":4,"#,
        r#""full_name":"a.B","nulls":"WRAPPER"}"#
    );
    let spec: FormatSpec = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&spec).unwrap(), stored);
    let sink = serde_json::to_string(&spec.for_sink(None)).unwrap();
    assert_eq!(sink, r#"{"format":"PROTOBUF_NOSR","delimiter":"|","nulls":"WRAPPER"}"#);
    assert_eq!(spec.for_sink(Some(Format::Json)), FormatSpec::new(Format::Json));
    for format in Format::ALL {
        assert_eq!(serde_json::to_value(format).unwrap(), format.name());
    }
}
