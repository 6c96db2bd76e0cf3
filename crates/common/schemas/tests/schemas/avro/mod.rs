//! Avro schemas: texts, differences and bounds.

mod judge;
mod random;

use headwater_schemas::{Import, ParsedSchema, SchemaType};

fn parse(text: &str) -> ParsedSchema {
    ParsedSchema::parse(SchemaType::Avro, text, &[])
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn refusal(text: &str) -> String {
    let schema = ParsedSchema::parse(SchemaType::Avro, text, &[]);
    schema.and_then(|schema| schema.validate()).unwrap_err().to_string()
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

fn differences(reader: &str, writer: &str) -> Vec<String> {
    let differences = parse(reader).differences(&parse(writer));
    differences
        .iter()
        .map(|one| format!("{} {one}", if one.compatible { "+" } else { "!" }))
        .collect()
}

/// `count` records. The later ones have `fields`, in which `@` stands for the record before.
fn chain(count: usize, first: &str, fields: &str) -> Vec<String> {
    let link = |index: usize| {
        record(&format!("R{index}"), &fields.replace('@', &format!("R{}", index - 1)))
    };
    [record("R0", first)].into_iter().chain((1..count).map(link)).collect()
}

#[test]
fn the_canonical_text_keeps_the_order_of_properties() {
    let text = r#"{ "z": 1.50, "fields": [{"b": 1, "type": {"type": "int"}, "name": "id", "a": 2}],
        "aliases": ["shop.Old"], "a": {"y": 1, "x": 2}, "name": "shop.Order", "type": "record" }"#;
    let schema = parse(text);
    assert_eq!(
        schema.canonical(),
        r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"int","b":1,"a":2}],"z":1.5,"a":{"y":1,"x":2},"aliases":["Old"]}"#
    );
    assert_eq!(
        (schema.name().unwrap(), schema.field_names()),
        ("shop.Order".into(), vec!["id".into()])
    );
}

#[test]
fn the_normal_form_sorts_properties_and_aliases_and_types_defaults() {
    let text = r#"{"type":"error","name":"R","doc":"","z":{"b":1,"a":2},"a":1,"aliases":["Y","X"],"fields":[
        {"name":"f","type":"float","default":1,"aliases":["b","a"]},
        {"name":"d","type":{"type":"bytes","scale":2,"a":1,"precision":4,"logicalType":"decimal"}}]}"#;
    assert_eq!(
        parse(text).normalized(),
        r#"{"type":"record","name":"R","fields":[{"name":"f","type":"float","default":1.0,"aliases":["a","b"]},{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2,"a":1}}],"a":1,"z":{"a":2,"b":1},"aliases":["X","Y"]}"#
    );
}

#[test]
fn only_the_resolved_format_defines_an_import() {
    let fixed = r#"{"type":"fixed","name":"Id","namespace":"shop","size":4}"#;
    let imports = [Import::new("shop.Id", fixed)];
    let schema = ParsedSchema::parse(SchemaType::Avro, r#"["null", "shop.Id"]"#, &imports).unwrap();
    assert_eq!([schema.canonical(), &schema.normalized()], [r#"["null","shop.Id"]"#; 2]);
    assert_eq!(schema.formatted("resolved").unwrap(), format!(r#"["null",{fixed}]"#));
    assert_eq!(schema.formatted("serialized"), None);
}

#[test]
fn a_refusal_names_the_field() {
    let refusal = |field: &str| refusal(&record("a.R", field));
    assert_eq!(
        refusal(r#"{"name":"f","type":"string","default":null}"#),
        "field a.R.f: the default null does not fit the type string"
    );
    assert_eq!(
        refusal(r#"{"name":"f","type":["int","int"]}"#),
        "field a.R.f: a union has the type int twice"
    );
    assert_eq!(refusal(r#"{"name":"f","type":"strng"}"#), "the type a.strng is not defined");
}

#[test]
fn differences_name_the_rule_the_place_and_the_field() {
    let writer = record(
        "R",
        r#"{"name":"a","type":"int"},{"name":"b","type":"int"},{"name":"c","type":"long"}"#,
    );
    let reader = record(
        "R",
        r#"{"name":"a","type":"long"},{"name":"c","type":"int"},{"name":"d","type":"int"},
           {"name":"e","type":"int","default":0}"#,
    );
    assert_eq!(
        differences(&reader, &writer),
        [
            "! TYPE_MISMATCH at /fields/1/type: field 'c': the reader's int cannot read the writer's long",
            "! READER_FIELD_MISSING_DEFAULT_VALUE at /fields/2: field 'd': the writer lacks the field, and the reader has no default for it",
            "+ TYPE_PROMOTED at /fields/0/type: field 'a': the reader converts the writer's int to long",
            "+ FIELD_ADDED at /fields/3: field 'e': the writer lacks the field, so the reader takes its default",
            "+ FIELD_REMOVED at /fields: field 'b': the reader skips this field of the writer",
        ]
    );
}

#[test]
fn a_missing_branch_names_the_field_inside_it() {
    let optional = |fields| {
        record("R", &format!(r#"{{"name":"home","type":["null",{}]}}"#, record("Home", fields)))
    };
    assert_eq!(
        differences(&optional(r#"{"name":"zip","type":"int"}"#), &optional("")),
        [
            "! MISSING_UNION_BRANCH at /fields/0/type/1: field 'home': no branch of the reader's union reads the writer's Home; field 'home.zip': the writer lacks the field, and the reader has no default for it"
        ]
    );
}

#[test]
fn a_renamed_recursive_record_has_one_finding() {
    let list = |name| record(name, &format!(r#"{{"name":"next","type":["null","{name}"]}}"#));
    let mut found = differences(&list("A"), &list("B"));
    found.retain(|line| line.starts_with('!'));
    assert!(found.len() == 1 && found[0].starts_with("! NAME_MISMATCH at /name"), "{found:?}");
}

#[test]
fn a_field_that_matches_two_fields_of_the_writer_is_incompatible() {
    let writer = record("R", r#"{"name":"a","type":"int"},{"name":"b","type":"int"}"#);
    let found = differences(&record("R", r#"{"name":"a","type":"int","aliases":["b"]}"#), &writer);
    assert!(found.len() == 1 && found[0].starts_with("! AMBIGUOUS_FIELD_ALIAS"), "{found:?}");
}

#[test]
fn a_long_chain_with_many_paths_is_compared_once() {
    let schema = |leaf: &str| {
        let first = format!(r#"{{"name":"leaf","type":"{leaf}"}}"#);
        let links = chain(5_000, &first, r#"{"name":"a","type":"@"},{"name":"b","type":"@"}"#);
        // The first field defines the links in order, so that the text stays shallow.
        let defined = format!(r#"{{"name":"{leaf}","type":[{}],"default":0}}"#, links.join(","));
        parse(&record("Top", &format!(r#"{defined},{{"name":"last","type":"R4999"}}"#)))
    };
    let mut found = schema("int").differences(&schema("long"));
    found.retain(|difference| !difference.compatible);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].path.matches("/fields/").count(), 5_001);
}

#[test]
fn a_chain_that_would_print_too_deep_is_refused() {
    let mut links = chain(5_000, "", r#"{"name":"a","type":"@"}"#);
    links.reverse();
    assert!(refusal(&format!("[{}]", links.join(","))).starts_with("with each type defined"));
}

#[test]
fn defaults_that_take_exponential_time_are_refused() {
    let fields = r#"{"name":"a","type":"@","default":{}},{"name":"b","type":"@","default":{}}"#;
    assert!(
        refusal(&format!("[{}]", chain(60, "", fields).join(",")))
            .ends_with("too complex to check")
    );
}

#[test]
fn types_that_pair_up_quadratically_end_the_comparison() {
    let union = |leaf: &str| {
        let fixed = |index| format!(r#"{{"type":"fixed","name":"n{index}.F","size":{leaf}}}"#);
        format!("[{}]", (0..1_500).map(fixed).collect::<Vec<_>>().join(","))
    };
    assert!(differences(&union("1"), &union("2"))[0].starts_with("! SCHEMA_TOO_COMPLEX"));
}

#[test]
fn the_deepest_schema_and_the_longest_name_work() {
    let arrays = |depth| {
        format!(r#"{}"int"{}"#, r#"{"type":"array","items":"#.repeat(depth), "}".repeat(depth))
    };
    let deepest = arrays(headwater_schemas::limits::JSON_DEPTH_MAX);
    assert_eq!((parse(&deepest).normalized(), differences(&deepest, &deepest)), (deepest, vec![]));
    assert!(refusal(&arrays(1_000)).contains("line 1"));
    let longest = "n".repeat(headwater_schemas::limits::AVRO_NAME_BYTES_MAX);
    parse(&record(&longest, "")).validate().unwrap();
    assert!(refusal(&record(&format!("{longest}n"), "")).contains("more than 1024 bytes"));
}
