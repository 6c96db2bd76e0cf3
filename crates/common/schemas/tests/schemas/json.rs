//! The JSON tree reads and prints as Jackson does.

use headwater_schemas::json::{Floats, Json};
use headwater_schemas::limits::{JSON_DEPTH_MAX, JSON_NUMBER_BYTES_MAX};
use headwater_schemas::scan::{parts, without_space};
use proptest::prelude::*;

fn printed(text: &str) -> String {
    Json::parse(text).unwrap().to_string()
}

#[test]
fn a_repeated_key_keeps_its_first_position_and_its_last_value() {
    assert_eq!(printed(r#"{ "b": 1, "a": [ ], "b": { } }"#), r#"{"b":{},"a":[]}"#);
    let members = |value| (0..40).map(|n| format!("\"{n}\":{value}")).collect::<Vec<_>>().join(",");
    assert_eq!(
        printed(&format!("{{{},{}}}", members(1), members(2))),
        format!("{{{}}}", members(2))
    );
}

#[test]
fn strings_escape_only_quotes_backslashes_and_control_characters() {
    assert_eq!(
        printed(r#""\/\u00e9\ud83d\ude00\u001f\u000a\b\f\r\t\"\\""#),
        r#""/é😀\u001F\n\b\f\r\t\"\\""#
    );
}

#[test]
fn numbers_print_as_in_java() {
    for (text, double, decimal) in [
        ("-0", "0", "0"),
        ("123456789012345678901", "123456789012345678901", "123456789012345678901"),
        ("1.50", "1.5", "1.50"),
        ("-0.0", "-0.0", "0.0"),
        ("1e2", "100.0", "1E+2"),
        ("1.25e2", "125.0", "125"),
        ("10000000.0", "1.0E7", "10000000.0"),
        ("0.001", "0.001", "0.001"),
        ("-0.000001", "-1.0E-6", "-0.000001"),
        ("0.00000012", "1.2E-7", "1.2E-7"),
        ("4.9e-324", "4.9E-324", "4.9E-324"),
        ("1e999", "\"Infinity\"", "1E+999"),
    ] {
        let number = Json::parse(text).unwrap();
        assert_eq!(number.to_text(Floats::Double), double);
        assert_eq!(number.to_text(Floats::Decimal), decimal);
    }
}

#[test]
fn comments_are_an_option() {
    let text = "/* a */ [1, // b\n \"//\"] // c";
    assert_eq!(Json::parse_with_comments(text).unwrap().to_string(), r#"[1,"//"]"#);
    assert!(Json::parse(text).is_err());
    assert!(Json::parse_with_comments("1 /*").is_err());
}

#[test]
fn an_error_names_line_and_column() {
    let error = Json::parse("{\n \"é\": ?}").unwrap_err();
    assert_eq!(error.reason(), "expected a JSON value but found '?' at line 2, column 7");
}

#[test]
fn depth_and_numbers_are_bounded() {
    let nested = |depth| Json::parse(&format!("{}{}", "[".repeat(depth), "]".repeat(depth)));
    assert!(nested(JSON_DEPTH_MAX).is_ok());
    for depth in [JSON_DEPTH_MAX + 1, 100_000] {
        assert!(nested(depth).unwrap_err().reason().contains("nested deeper"));
    }
    assert!(Json::parse(&"1".repeat(JSON_NUMBER_BYTES_MAX)).is_ok());
    assert!(Json::parse(&"1".repeat(JSON_NUMBER_BYTES_MAX + 1)).is_err());
}

#[test]
fn a_schema_has_no_byte_order_mark_and_no_leading_zero() {
    assert!(Json::parse("\u{feff}1").is_err() && Json::parse("01").is_err());
}

#[test]
fn valid_json_is_split_only_outside_its_strings() {
    let json = r#"{ "a, \" ]": [1, {"b": 2}], "\\" : "" }"#;
    assert_eq!(
        Vec::from_iter(parts(json)),
        [r#""a, \" ]""#, r#"[1, {"b": 2}]"#, r#""\\""#, r#""""#]
    );
    assert_eq!(String::from_iter(without_space(json)), r#"{"a, \" ]":[1,{"b":2}],"\\":""}"#);
    assert_eq!(parts("[ ]").chain(parts(r#""[1]""#)).count(), 0);
}

proptest! {
    #[test]
    fn the_parser_agrees_with_serde_json(
        text in r#"([\[\]{},:" \\é\n-]|"a"|"a":|\\u0041|[01]|\.5|true|null){0,7}"#
    ) {
        let ours = Json::parse(&text).ok().map(|json| json.to_string());
        let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        prop_assert_eq!(ours.is_some(), read(&text).is_some());
        prop_assert_eq!(ours.as_deref().and_then(read), read(&text));
    }
}
