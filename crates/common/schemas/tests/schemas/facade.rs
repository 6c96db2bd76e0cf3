//! Names and bounds that all schema types share.

use headwater_schemas::limits::{IMPORTS_BYTES_MAX, IMPORTS_MAX, TEXT_BYTES_MAX};
use headwater_schemas::{Compatibility, Import, ParsedSchema, SchemaType};

#[test]
fn names_parse_in_any_case_and_print_in_capitals() {
    for level in Compatibility::ALL {
        assert_eq!(level.as_str().to_lowercase().parse(), Ok(*level));
        let json = serde_json::to_string(level).unwrap();
        assert_eq!(json, format!("\"{level}\""));
        assert_eq!(serde_json::from_str::<Compatibility>(&json).unwrap(), *level);
        let named = |word| level.as_str().contains(word);
        assert_eq!(level.is_transitive(), named("TRANSITIVE"));
        assert_eq!(level.checks_backward(), named("BACKWARD") || named("FULL"));
        assert_eq!(level.checks_forward(), named("FORWARD") || named("FULL"));
    }
    assert_eq!(
        "xml".parse::<SchemaType>().unwrap_err().to_string(),
        "\"xml\" is not a schema type; use one of AVRO, JSON, PROTOBUF"
    );
}

#[test]
fn every_type_refuses_what_is_too_large() {
    let import = |bytes| Import::new("a", " ".repeat(bytes));
    for (text_bytes, imports, reason) in [
        (TEXT_BYTES_MAX + 1, vec![], "the schema has 2097153 bytes"),
        (10_000_000, vec![], "the schema has 10000000 bytes"),
        (1, vec![import(1); IMPORTS_MAX + 1], "2001 imports"),
        (1, vec![import(TEXT_BYTES_MAX + 1)], "an import has"),
        (1, vec![import(IMPORTS_BYTES_MAX / 16); 17], "the imports have"),
    ] {
        for schema_type in SchemaType::ALL {
            let text = " ".repeat(text_bytes);
            let error = ParsedSchema::parse(*schema_type, &text, &imports).unwrap_err();
            assert!(error.reason().contains(reason), "{error}");
        }
    }
}
