//! Records against schemas.

use serde_json::json;

use super::{expand, schema};

#[test]
fn each_draft_keeps_its_meaning() {
    let four = "'$schema':'http://json-schema.org/draft-04/schema#'";
    for (text, good, bad) in [
        (&*format!("{{{four},'minimum':1,'exclusiveMinimum':true,'const':0}}"), "2", "1"),
        (&format!("{{{four},'maximum':1,'exclusiveMaximum':false}}"), "1", "2"),
        ("{'$ref':'#/x','x':{'type':'number'},'maximum':0}", "1", "null"),
        ("{MODERN,'$ref':'#/x','x':{'type':'number'},'maximum':0}", "0", "1"),
        ("{'items':[{'const':1}],'additionalItems':false}", "[1]", "[1,1]"),
        ("{'items':{'const':1},'additionalItems':false}", "[1,1]", "[2]"),
        ("{'items':false}", "[]", "[1]"),
        ("{MODERN,'prefixItems':[{'const':1}],'items':{'const':2}}", "[1,2]", "[1,1]"),
        ("{MODERN,'items':false}", "[]", "[1]"),
        ("{'dependencies':{'a':['b','b'],'b':{'required':['c']}}}", "{'b':1,'c':1}", "{'a':1}"),
        ("{'dependencies':{'b':{'required':['c','c']}}}", "{}", "{'b':1}"),
        (
            "{MODERN,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}",
            "{'a':1}",
            "{'b':1}",
        ),
        ("{'if':{'minimum':5},'then':{'multipleOf':5},'$id':'not a uri'}", "4", "6"),
        (
            "{MODERN,'anyOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}",
            "{'a':1}",
            "{'b':1}",
        ),
        ("{'format':'date'}", "'2020-01-31'", "'2020-01-32'"),
        ("{MODERN,'format':'date','type':'string'}", "'x'", "1"),
        ("{'format':'own','pattern':'^(?!x)'}", "'a'", "'x'"),
        ("{'items':{'$ref':'#'},'type':'array'}", "[[[]]]", "[[1]]"),
    ] {
        let parsed = schema(text);
        let check = |record| {
            parsed.as_json_schema().unwrap().check(&serde_json::from_str(&expand(record)).unwrap())
        };
        assert_eq!(check(good), Ok(()), "{text}");
        assert!(check(bad).is_err(), "{text}");
    }
}

#[test]
fn an_error_names_the_path_and_hides_the_value() {
    let parsed = schema("{'properties':{'cards':{'items':{'type':'integer'}}}}");
    let error = parsed.as_json_schema().unwrap().check(&json!({"cards": [1, "secret"]}));
    assert_eq!(error.unwrap_err().to_string(), "#/cards/1: the value is not of type \"integer\"");
}

#[test]
fn a_pattern_that_backtracks_without_end_fails() {
    let parsed = schema(r"{'pattern':'^(a*)*\\1b$'}");
    assert!(parsed.as_json_schema().unwrap().check(&"a".repeat(100).into()).is_err());
}

#[test]
fn an_error_names_the_union() {
    let parsed =
        schema("{'items':{'oneOf':[{'minimum':1},{'minimum':2}],'anyOf':[{'maximum':5}]}}");
    let check = |record| parsed.as_json_schema().unwrap().check(&record).unwrap_err().to_string();
    assert_eq!(check(json!([1, 6])), "#/1: the value matches no branch of anyOf");
    assert_eq!(check(json!([2])), "#/0: the value does not match exactly one branch of oneOf");
}

#[test]
fn each_draft_checks_only_its_own_formats() {
    for (draft, format, value, is_valid) in [
        (7, "uuid", "x", true),
        (7, "duration", "5s", true),
        (7, "idn-email", "x", true),
        (7, "uri", "https://example.org/müller?a[]=%20#top", true),
        (7, "uri", "/relative", false),
        (7, "uri", "//example.org", false),
        (7, "uri", "https://example.org/a b", false),
        (7, "uri", "https://example.org/%zz", false),
        (7, "uri-reference", "../ü", true),
        (7, "uri-reference", ":x", false),
        (7, "date", "x", false),
        (6, "date", "x", true),
        (6, "uri", "//example.org", true),
        (6, "json-pointer", "x", false),
        (4, "json-pointer", "x", true),
        (4, "uri", "/relative", true),
        (4, "email", "x", false),
    ] {
        let url = format!("http://json-schema.org/draft-0{draft}/schema#");
        let parsed = schema(&format!("{{'$schema':'{url}','format':'{format}'}}"));
        let outcome = parsed.as_json_schema().unwrap().check(&value.into());
        assert_eq!(outcome.is_ok(), is_valid, "draft {draft}, {format}: {value}");
    }
}
