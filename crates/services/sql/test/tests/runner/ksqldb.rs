//! All of ksqlDB's cases pass, except for those in `ksqldb.txt`. Their licence keeps them outside the project.

use crate::{run, run_text};
use headwater_schemas::json::Json;
use std::collections::BTreeSet;
use std::path::Path;

/// A missing file must not pass for one without failures.
const CASES_COUNT: usize = 2_220;

#[test]
#[ignore = "needs ksqlDB's cases"]
fn only_the_listed_cases_fail_or_are_skipped() {
    let all = std::env::var("HEADWATER_CASES").unwrap_or("../../../../../shared/cases".to_owned());
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(all).join("ksql");
    assert!(
        directory.is_dir(),
        "{} is missing: see docs/contributing/gate.md",
        directory.display()
    );
    let listed = include_str!("ksqldb.txt").lines().filter(|line| !line.starts_with('#'));
    let mut listed: BTreeSet<_> = listed.collect();
    let (mut total, mut faults) = (0, String::new());
    let kinds = ["query-validation-tests", "rest-query-validation-tests"].iter();
    for entry in kinds.flat_map(|kind| directory.join(kind).read_dir().unwrap()) {
        let file = entry.unwrap().path();
        let [passed, failed, skipped] = counts(&run(std::slice::from_ref(&file)));
        total += passed + failed + skipped;
        // A report does not name the skipped cases, so the cases of such a file run again one by one.
        let (mut cases, mut left) = (cases(&file).into_iter(), failed + skipped);
        let name = file.strip_prefix(&directory).unwrap().display();
        while left > 0 {
            let Some((number, case)) = cases.next() else { panic!("{name} has an unstable case") };
            let report = run_text(format!(r#"{{"tests": [{case}]}}"#));
            let line = match counts(&report) {
                [1, 0, 0] => continue,
                [0, 0, 1] => format!("{name} {number} skipped"),
                _ if passes_as_ksqldb(&case) => format!("{name} {number} needs ksqlDB's settings"),
                _ => format!("{name} {number} failed"),
            };
            left -= 1;
            if !listed.remove(line.as_str()) {
                faults += &format!("not listed: {line}\n{report}");
            }
        }
    }
    faults.extend(listed.iter().map(|line| format!("remove from ksqldb.txt: {line}\n")));
    assert!(faults.is_empty(), "{faults}");
    assert_eq!(total, CASES_COUNT);
}

/// Whether a case passes with the settings that give ksqlDB's results in place of standard SQL's.
fn passes_as_ksqldb(case: &Json) -> bool {
    let ours = [
        ("ksql.query.standard.aggregates", "false"),
        ("ksql.query.standard.nulls", "false"),
        ("ksql.query.overflow.wraps", "true"),
    ];
    let ours = ours.map(|(name, value)| (name.to_owned(), Json::String(value.to_owned())));
    let own = case.get("properties").and_then(Json::as_object).into_iter().flatten().cloned();
    let properties = ("properties".to_owned(), Json::Object(own.chain(ours).collect()));
    let others = case.as_object().unwrap().iter().filter(|it| it.0 != "properties").cloned();
    let case = Json::Object(others.chain([properties]).collect());
    counts(&run_text(format!(r#"{{"tests": [{case}]}}"#))) == [1, 0, 0]
}

/// The cases that passed, failed and were skipped.
fn counts(report: &str) -> [usize; 3] {
    assert!(!report.contains("panicked"), "{report}");
    let words = report.lines().last().unwrap().split(' ');
    Vec::from_iter(words.filter_map(|word| word.parse::<usize>().ok())).try_into().unwrap()
}

/// Each test of a file in each of its formats and configs, with a number such as `12.1`.
fn cases(file: &Path) -> Vec<(String, Json)> {
    let document = Json::parse(&std::fs::read_to_string(file).unwrap()).unwrap();
    let mut cases = Vec::new();
    for (test, number) in document.get("tests").unwrap().as_array().unwrap().iter().zip(1..) {
        let variants = split(test, "format").into_iter().flat_map(|it| split(&it, "config"));
        cases
            .extend(variants.zip(1..).map(|(case, variant)| (format!("{number}.{variant}"), case)));
    }
    cases
}

/// One copy of a test for each choice in its list `member`.
fn split(test: &Json, member: &str) -> Vec<Json> {
    let with = |choice: &Json| {
        let others = test.as_object().unwrap().iter().filter(|it| it.0 != member).cloned();
        let chosen = (member.to_owned(), Json::Array(vec![choice.clone()]));
        Json::Object(others.chain([chosen]).collect())
    };
    match test.get(member).and_then(Json::as_array) {
        None | Some([]) => vec![test.clone()],
        Some(choices) => choices.iter().map(with).collect(),
    }
}
