//! Configs, conditions, shared schemas and bad input.

use crate::single;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{Data, Finding, Properties, Record};
use headwater_transforms::Chain;

const UNWRAP: &str = "io.debezium.transforms.ExtractNewRecordState";
const DOCUMENT: &str = "ExtractNewDocumentState";

fn properties(text: &str) -> Properties {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

fn chain(class: &str, settings: &[(&str, &str)]) -> Chain {
    Chain::new(&single(class, settings)).unwrap()
}

fn names(findings: Vec<Finding>) -> Vec<String> {
    findings.into_iter().map(|finding| finding.name).collect()
}

fn record(value: Data) -> Record {
    Record::new("shop", Data::NULL, value)
}

fn text() -> Schema {
    SchemaBuilder::new(Type::String).optional().build().unwrap()
}

fn structure(name: &str, fields: &[(&str, &Schema)]) -> Schema {
    let start = SchemaBuilder::new(Type::Struct).name(name).optional();
    fields.iter().fold(start, |all, (name, it)| all.field(*name, (*it).clone())).build().unwrap()
}

fn change(before: Value, after: Value) -> Record {
    let row = structure("t.Value", &[("a", &text())]);
    let event = structure("t.Envelope", &[("before", &row), ("after", &row)]);
    record(Data::new(event, Value::Struct(vec![before, after])))
}

fn document(json: &str) -> Record {
    let update = structure("Update", &[("updatedFields", &text()), ("removedFields", &text())]);
    let event = structure("c.Envelope", &[("after", &text()), ("updateDescription", &update)]);
    let key = Data::new(structure("c.Key", &[("id", &text())]), Value::Struct(vec!["1".into()]));
    Record::new("c", key, Data::new(event, Value::Struct(vec![json.into(), Value::Null])))
}

#[test]
fn transforms_apply_in_the_listed_order_where_their_predicates_hold() {
    let mut chain = Chain::new(&properties(
        "transforms=z,z.keep,a predicates=p
         predicates.p.type=TopicNameMatches predicates.p.pattern=z-shop
         transforms.z.type=RegexRouter transforms.z.regex=.* transforms.z.replacement=z-$0
         transforms.z.keep.type=Filter transforms.z.keep.predicate=p transforms.z.keep.negate=true
         transforms.a.type=RegexRouter transforms.a.regex=.* transforms.a.replacement=a-$0",
    ))
    .unwrap();
    assert_eq!(chain.apply(record(Data::NULL)).unwrap().unwrap().topic, "a-z-shop");
    assert_eq!(chain.apply(Record::new("other", Data::NULL, Data::NULL)), Ok(None));
    assert!(!chain.is_empty() && Chain::new(&properties("transforms=")).unwrap().is_empty());
}

#[test]
fn wrong_settings_are_refused_by_their_full_names() {
    let mode = ("delete.tombstone.handling.mode", "rewrite");
    let cases: [(_, &[_], _); 12] = [
        ("MaskField$Value", &[("fields", "a"), ("replacment", "x")], "replacment"),
        (
            "MaskField$Key",
            &[("fields", "a.b"), ("field.syntax.version", "V2")],
            "field.syntax.version",
        ),
        ("MaskField$Value", &[("fields", ",")], "fields"),
        ("ReplaceField$Value", &[("excludes", "a")], "excludes"),
        ("ReplaceField$Value", &[("exclude", "a"), ("blacklist", "b")], "blacklist"),
        ("Filter", &[("predicates", "p")], "predicates"),
        ("Filter", &[("predicate", "p")], "predicate"),
        ("Filter", &[("negate", "true")], "negate"),
        ("TimestampConverter$Key", &[("target.type", "unix"), ("format", "YYYY")], "format"),
        (UNWRAP, &[("drop.fields.header.name", "h")], "drop.fields.header.name"),
        (UNWRAP, &[mode, ("delete.handling.mode", "drop")], "delete.handling.mode"),
        (UNWRAP, &[mode, ("drop.tombstones", "false")], "drop.tombstones"),
    ];
    for (class, settings, name) in cases {
        let findings = Chain::new(&single(class, settings)).unwrap_err();
        assert_eq!(names(findings), [format!("transforms.t.{name}")]);
    }
    let twice = properties("transforms=a,a transforms.a.type=Filter");
    assert_eq!(names(Chain::new(&twice).unwrap_err()), ["transforms"]);
}

#[test]
fn expressions_that_would_mean_something_else_are_refused() {
    for regex in [r"\h", r"\p{Alpha}", "(?U)a", "[[:alpha:]]", "[a--b]", r"\v"] {
        let config = single("RegexRouter", &[("regex", regex), ("replacement", "x")]);
        assert_eq!(names(Chain::new(&config).unwrap_err()), ["transforms.t.regex"], "{regex}");
    }
}

#[test]
fn an_unknown_class_is_refused_with_ours() {
    let findings = Chain::new(&single("com.example.Scrub", &[])).unwrap_err();
    let message = &findings[0].message;
    assert!(message.contains("com.example.Scrub") && message.contains("MaskField$Value"));
    assert!(!message.contains("HasHeaderKey"), "{message}");
}

#[test]
fn settings_without_effect_warn() {
    let mut config = single("Flatten$Value", &[("delimeter", "_"), ("plugin.version", "4")]);
    config.extend(properties("transforms.mask.type=MaskField$Value topics=a"));
    let warnings = Chain::warnings(&config, true);
    assert!(warnings[0].message.ends_with("did you mean delimiter?"));
    assert_eq!(names(warnings), ["transforms.t.delimeter", "transforms.mask.type"]);
    assert!(Chain::new(&config).is_ok());
}

#[test]
fn only_a_sink_may_route_to_a_name_that_no_topic_can_have() {
    let router = |to| single("RegexRouter", &[("regex", "(.*)"), ("replacement", to)]);
    assert!(Chain::warnings(&router("raw/$1"), false).is_empty());
    for (to, is_source) in [("raw/$1", true), ("$1 # note", false)] {
        assert_eq!(names(Chain::warnings(&router(to), is_source)), ["transforms.t.replacement"]);
    }
}

#[test]
fn the_earlier_settings_for_deletes_keep_their_meaning() {
    let rewritten = Value::Struct(vec!["x".into(), "true".into()]);
    let (keep, mode) = (("drop.tombstones", "false"), "delete.handling.mode");
    for (settings, delete, tombstone) in [
        (&[keep][..], None, true),
        (&[(mode, "drop")], None, false),
        (&[(mode, "none")], Some(Value::Null), false),
        (&[(mode, "rewrite"), keep], Some(rewritten), true),
    ] {
        let mut chain = chain(UNWRAP, settings);
        let result = chain.apply(change(Value::Struct(vec!["x".into()]), Value::Null)).unwrap();
        assert_eq!(result.map(|record| record.value.value), delete, "{settings:?}");
        assert_eq!(chain.apply(record(Data::NULL)).unwrap().is_some(), tombstone, "{settings:?}");
    }
}

#[test]
fn records_of_one_schema_leave_with_one_shared_schema() {
    let row = change(Value::Null, Value::Struct(vec!["1".into()]));
    let all = properties(
        "transforms=a,b,c,d,e,f transforms.a.type=ExtractNewRecordState
         transforms.b.type=Cast$Value transforms.b.spec=a:int64
         transforms.c.type=InsertField$Value transforms.c.topic.field=t
         transforms.d.type=HoistField$Value transforms.d.field=h
         transforms.e.type=Flatten$Value
         transforms.f.type=ReplaceField$Value transforms.f.renames=h.a:a",
    );
    let chains = [Chain::new(&all).unwrap(), chain(DOCUMENT, &[("flatten.struct", "true")])];
    for (mut chain, record) in chains.into_iter().zip([row, document(r#"{"a":{"b":1}}"#)]) {
        let mut schema = || chain.apply(record.clone()).unwrap().unwrap().value.schema.unwrap();
        let (first, second) = (schema(), schema());
        assert_eq!(first.shape_id(), second.shape_id());
    }
}

#[test]
fn a_repeated_name_leaves_no_secret_behind() {
    let twice = Value::Map(vec![("pin".into(), "1234".into()), ("pin".into(), "5678".into())]);
    let apply = |mut chain: Chain| {
        chain.apply(record(Data::schemaless(twice.clone()))).unwrap().unwrap().value.value
    };
    let masked = apply(chain("MaskField$Value", &[("fields", "pin")]));
    assert_eq!(masked, Value::Map(vec![("pin".into(), "".into())]));
    assert_eq!(apply(chain("ReplaceField$Value", &[("exclude", "pin")])), Value::Map(Vec::new()));
}

#[test]
fn a_misspelt_field_does_not_pass_in_the_clear() {
    let plain = Data::schemaless(Value::Map(vec![("name".into(), "Hugo".into())]));
    let row = Data::new(structure("t", &[("name", &text())]), Value::Struct(vec!["Hugo".into()]));
    for (class, setting) in [("MaskField$Value", "fields"), ("ReplaceField$Value", "exclude")] {
        for data in [&plain, &row] {
            let apply = |field| chain(class, &[(setting, field)]).apply(record(data.clone()));
            let error = apply("nmae").unwrap_err().to_string();
            assert!(error.contains("Write `name`") && !error.contains("Hugo"), "{error}");
            assert!(apply("email").is_ok());
        }
    }
}

#[test]
fn an_error_names_the_transform_and_the_field_but_no_value() {
    let value = Data::schemaless(Value::Map(vec![("pin".into(), "secret".into())]));
    let error = chain("Cast$Value", &[("spec", "pin:int8")]).apply(record(value)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the transform t (org.apache.kafka.connect.transforms.Cast$Value) failed: field pin: \
         the text is not a number of the type int8"
    );
}

#[test]
fn flatten_refuses_schemas_without_end() {
    let next = SchemaBuilder::reference(0).optional().build().unwrap();
    let node = structure("Node", &[("next", &next)]);
    let recursive = node.clone().with_definitions(vec![node]).unwrap();
    let doubling =
        (0..60).fold(text(), |inner, _| structure("Pair", &[("a", &inner), ("b", &inner)]));
    for (schema, reason) in [(recursive, "recursive"), (doubling, "bytes")] {
        let value = Value::Struct(vec![Value::Null; schema.fields().len()]);
        let error =
            chain("Flatten$Value", &[]).apply(record(Data::new(schema, value))).unwrap_err();
        assert!(error.reason.contains(reason), "{error}");
    }
}

#[test]
fn documents_are_bounded_in_depth_and_in_fields() {
    let nested = |depth| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
    let sparse: Vec<_> = (0..2000).map(|number| format!(r#"{{"f{number}":1}}"#)).collect();
    let mut chain = chain(DOCUMENT, &[("flatten.struct", "true")]);
    assert!(chain.apply(document(&nested(127))).is_ok());
    for json in [nested(100_000), format!(r#"{{"a":[{}]}}"#, sparse.join(",")), "{".to_owned()] {
        assert!(chain.apply(document(&json)).is_err());
    }
}

#[test]
fn extreme_times_give_a_result_or_an_error() {
    let convert = |target, format, value: Value| {
        let settings = [("target.type", target), ("format", format), ("unix.precision", "seconds")];
        let result =
            chain("TimestampConverter$Value", &settings).apply(record(Data::schemaless(value)));
        result.map(|record| record.unwrap().value.value)
    };
    let year = |seconds: i64| convert("string", "G y", seconds.into());
    assert_eq!(
        (year(i64::MAX), year(i64::MIN)),
        (Ok("AD 292278994".into()), Ok("BC 292269055".into()))
    );
    assert!(convert("Date", "y", i64::MAX.into()).is_err());
    for text in ["2147483647 2147483647", "99999999999999999999 1", "é 1"] {
        assert!(convert("unix", "yyyy H", text.into()).is_err(), "{text}");
    }
}

#[test]
fn the_tombstone_handler_drops_or_fails_only_tombstones() {
    for (behavior, expected) in [("ignore", Some(false)), ("", Some(false)), ("fail", None)] {
        let mut chain = Chain::new(&single("TombstoneHandler", &[("behavior", behavior)])).unwrap();
        let mut passes = |value| {
            chain.apply(Record::new("t", Data::schemaless(1), value)).ok().map(|it| it.is_some())
        };
        assert_eq!([passes(Data::NULL), passes(Data::schemaless(0))], [expected, Some(true)]);
    }
}
