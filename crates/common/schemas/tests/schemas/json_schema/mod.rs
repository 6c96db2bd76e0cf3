//! JSON Schema: parsing, comparison and the check of records.

mod bounds;
mod check;
mod parse;
mod rules;

use headwater_schemas::{Import, InvalidSchema, ParsedSchema, SchemaType};

/// Single quotes stand for double quotes, and `MODERN` for the `$schema` of draft 2020-12.
fn expand(text: &str) -> String {
    let modern = "'$schema':'https://json-schema.org/draft/2020-12/schema'";
    text.replace("MODERN", modern).replace('\'', "\"")
}

fn parse_with(text: &str, imports: &[(&str, &str)]) -> Result<ParsedSchema, InvalidSchema> {
    let imports: Vec<_> =
        imports.iter().map(|(name, text)| Import::new(*name, expand(text))).collect();
    let schema = ParsedSchema::parse(SchemaType::Json, &expand(text), &imports)?;
    schema.validate().map(|()| schema)
}

#[track_caller]
fn schema(text: &str) -> ParsedSchema {
    parse_with(text, &[]).unwrap()
}

/// Each difference as its rule and path, after a `!` if it is incompatible.
fn changes(writer: &ParsedSchema, reader: &ParsedSchema) -> Vec<String> {
    let differences = reader.differences(writer).into_iter();
    differences
        .map(|found| {
            format!("{}{} {}", if found.compatible { "" } else { "!" }, found.rule, found.path)
        })
        .collect()
}

#[test]
fn the_lenient_policy_lets_optional_properties_come_and_go() {
    let (one, two) = ("'properties':{'a':{}}", "'properties':{'a':{},'b':{'type':'string'}}");
    let closed = "'additionalProperties':false";
    let with_default = "'properties':{'a':{},'b':{'type':'string','default':''}},'required':['b']";
    let branch = |keywords: &str| format!("'oneOf':[{{'type':'null'}},{{{keywords}}}]");
    for (old, new, is_compatible) in [
        (one.to_owned(), two.to_owned(), true),
        (one.to_owned(), with_default.to_owned(), true),
        (one.to_owned(), format!("{one},{closed}"), true),
        (format!("{two},{closed}"), format!("{one},{closed}"), true),
        (branch(one), branch(two), true),
        (one.to_owned(), format!("{two},'required':['b']"), false),
        (two.to_owned(), two.replace("string", "integer"), false),
    ] {
        let [old, new] = [old, new].map(|keywords| schema(&format!("{{{keywords}}}")));
        assert!(new.differences(&old).iter().any(|found| !found.compatible), "{new:?}");
        let lenient = new.lenient_differences(&old);
        assert_eq!(lenient.iter().all(|found| found.compatible), is_compatible, "{lenient:?}");
    }
}

#[test]
#[ignore = "needs Confluent's examples"]
fn the_shared_cases_pass() {
    for file in ["schema", "combined-schema"] {
        for draft in ["", "-2020-12"] {
            let file = format!("json-schema/diff-{file}-examples{draft}.json");
            let cases = crate::shared_cases(&file);
            assert!(!cases.is_empty());
            for case in cases {
                let part = |key| case.get(key).unwrap();
                let parse =
                    |key| ParsedSchema::parse(SchemaType::Json, &part(key).to_string(), &[]);
                let (old, new) =
                    (parse("original_schema").unwrap(), parse("update_schema").unwrap());
                new.validate().unwrap();
                let found = changes(&old, &new);
                let compatible = !found.iter().any(|change| change.starts_with('!'));
                assert_eq!(Some(compatible), part("compatible").as_bool(), "{case}: {found:?}");
                let lenient = new.lenient_differences(&old).iter().all(|found| found.compatible);
                let expected = case.get("compatible_lenient").unwrap_or(part("compatible"));
                assert_eq!(Some(lenient), expected.as_bool(), "{case}");
                let found: Vec<_> =
                    found.iter().map(|change| change.trim_start_matches('!')).collect();
                let expected = part("changes").as_array().unwrap().iter();
                let expected: Vec<_> = expected.map(|change| change.as_str().unwrap()).collect();
                assert_eq!(found, expected, "{case}");
            }
        }
    }
}
