//! Large and deep schemas cost bounded time, memory and stack.

use headwater_schemas::limits::{
    JSON_DEPTH_MAX, JSON_SCHEMA_CHECK_DEPTH_MAX, JSON_SCHEMA_CHECK_NESTING_MAX,
    JSON_SCHEMA_DIFFERENCES_MAX,
};
use serde_json::{Value, json};

use super::{changes, parse_with, schema};

fn joined(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// Definitions of the shape `link`, in which `NEXT` refers to the following one, and then `end`.
fn chain(length: usize, link: &str, end: &str) -> String {
    let links = joined(length, |at| link.replace("NEXT", &format!("{{'$ref':'#/x/{}'}}", at + 1)));
    format!("{{'$ref':'#/x/0','x':[{links},{end}]}}")
}

fn check(text: &str, record: &Value) -> Result<(), String> {
    schema(text).as_json_schema().unwrap().check(record).map_err(|error| error.reason)
}

#[test]
fn the_deepest_schema_fits_the_stack_and_a_deeper_one_is_refused() {
    for keyword in ["items", "additionalProperties", "not"] {
        let nested = |depth, end| {
            format!("{}{end}{}", format!("{{'{keyword}':").repeat(depth), "}".repeat(depth))
        };
        let (any, null) =
            (nested(JSON_DEPTH_MAX - 2, "{}"), nested(JSON_DEPTH_MAX - 2, "{'type':'null'}"));
        assert!(changes(&schema(&any), &schema(&null))[0].starts_with('!'));
        assert_eq!(check(&null, &Value::Null).is_ok(), keyword != "not");
        assert!(parse_with(&nested(1_000, "{}"), &[]).unwrap_err().reason().contains("deeper"));
    }
}

#[test]
fn long_chains_of_references_need_no_deep_stack() {
    for link in ["NEXT", "{'items':NEXT}", "{'allOf':[NEXT]}"] {
        let ending = |end| schema(&chain(3_000, link, end));
        let (whole, any) = (ending("{'type':'integer'}"), ending("{'type':'number'}"));
        let found = any.differences(&whole);
        assert_eq!((found.len(), found[0].rule), (1, "TYPE_EXTENDED"));
        assert!(found[0].path.len() < 3_000);
        assert!(!whole.differences(&any)[0].compatible);
        let checked = any.as_json_schema().unwrap().check(&json!([]));
        assert_eq!(checked.is_ok(), link.contains("items"), "{checked:?}");
    }
}

#[test]
fn shared_definitions_do_not_take_exponential_time() {
    for link in [
        "{'properties':{'a':NEXT,'b':NEXT}}",
        "{'anyOf':[{'items':NEXT},{'minItems':0,'items':NEXT}]}",
    ] {
        let ending = |end| schema(&chain(100, link, end));
        let (whole, any) = (ending("{'type':'integer'}"), ending("{'type':'number'}"));
        assert!(any.differences(&whole).iter().all(|found| found.rule == "TYPE_EXTENDED"));
        assert!(whole.differences(&any).iter().any(|found| !found.compatible));
    }
    for combinator in ["allOf", "anyOf", "oneOf"] {
        let text = chain(30, &format!("{{'{combinator}':[NEXT,NEXT]}}"), "{'type':'null'}");
        assert!(check(&text, &json!(1)).is_err());
    }
}

#[test]
fn a_wide_union_compares_quickly_unless_every_branch_changes() {
    let union = |range: std::ops::Range<usize>| {
        let branch = |at| format!("{{'items':{{'const':{}}}}}", range.start + at);
        schema(&format!("{{'oneOf':[{}]}}", joined(range.len(), branch)))
    };
    assert_eq!(changes(&union(1..3_000), &union(0..3_000)), ["SUM_TYPE_EXTENDED #/"]);
    assert_eq!(changes(&union(0..40), &union(40..80)), ["!COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"]);
    assert_eq!(changes(&union(0..700), &union(700..1_400)), ["!COMPARISON_TOO_LARGE #/"]);
}

#[test]
fn costly_patterns_use_up_the_steps() {
    let properties = joined(2_000, |at| format!("'p{at}':{{}}"));
    let writer = schema(&format!("{{'properties':{{{properties}}}}}"));
    let reader = |pattern| schema(&format!("{{'patternProperties':{{'{pattern}':{{}}}}}}"));
    assert!(changes(&writer, &reader("^p"))[0].starts_with("PROPERTY_REMOVED_IS_COVERED"));
    assert_eq!(changes(&writer, &reader("^(?!q)")), ["!COMPARISON_TOO_LARGE #/"]);
}

#[test]
fn many_compatible_differences_do_not_hide_an_incompatible_one() {
    let properties = joined(JSON_SCHEMA_DIFFERENCES_MAX + 1, |at| format!("'p{at}':{{}}"));
    let writer = schema(&format!("{{'properties':{{{properties},'z':{{}}}}}}"));
    let found = changes(&writer, &schema("{'properties':{'z':false}}"));
    assert_eq!(found.len(), JSON_SCHEMA_DIFFERENCES_MAX + 1);
    assert_eq!(found.last().unwrap(), "!TYPE_CHANGED #/properties/z");
}

#[test]
fn a_long_id_is_not_copied_without_end() {
    let text = format!(
        "{{'$id':'{}/','allOf':[{}]}}",
        "a".repeat(100_000),
        joined(1_000, |_| "{'$id':'b'}".to_owned())
    );
    assert!(parse_with(&text, &[]).unwrap_err().reason().contains("expand to over"));
}

#[test]
fn the_check_of_a_record_fits_the_stack() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    let direct = "{'type':'array','items':{'$ref':'#'}}";
    let union = "{'oneOf':[{'type':'null'},{'type':'array','items':{'$ref':'#'}}]}";
    for (text, nesting) in [(direct, 2), (union, 5)] {
        let deepest = JSON_SCHEMA_CHECK_DEPTH_MAX / nesting;
        assert!(!check(text, &nested(deepest)).unwrap_err().contains("deeper"));
        assert!(check(text, &nested(deepest + 1)).unwrap_err().contains("deeper"));
    }
    let links = |length| check(&chain(length, "NEXT", "{}"), &json!(1));
    assert_eq!(links(JSON_SCHEMA_CHECK_NESTING_MAX - 3), Ok(()));
    assert!(links(JSON_SCHEMA_CHECK_NESTING_MAX - 2).unwrap_err().contains("nests over"));
    assert!(check("{'not':{'$ref':'#'}}", &json!(1)).unwrap_err().contains("nests over"));
}
