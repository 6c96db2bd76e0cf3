//! The page of functions is made from their table.

use crate::Functions;
use std::collections::BTreeMap;
use std::path::Path;

const HEAD: &str = include_str!("head.md");

/// Set `HEADWATER_UPDATE_DOCS` to write the page instead of comparing it.
#[test]
fn the_reference_page_is_fresh() {
    let (functions, mut sections) = (Functions::new(), BTreeMap::<_, String>::new());
    for function in functions.iter() {
        let forms = function.signatures().map(|it| format!("`{}{it}`", function.name()));
        let forms = forms.collect::<Vec<_>>().join("<br>");
        let row = format!("| {forms} | {} |\n", function.description());
        sections.entry(function.category()).or_default().push_str(&row);
    }
    let mut fresh = HEAD.to_owned();
    for (category, rows) in sections {
        let title = category.to_string();
        let (first, rest) =
            title.split_at(if ["JSON", "URL"].contains(&&*title) { title.len() } else { 1 });
        let rest = rest.to_lowercase();
        fresh += &format!("\n## {first}{rest}\n\n| function | what it does |\n|---|---|\n{rows}");
    }
    let page =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../docs/reference/sql-functions.md");
    if std::env::var_os("HEADWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&page, &fresh).unwrap();
    }
    let text = std::fs::read_to_string(&page).unwrap();
    assert!(text == fresh, "docs/reference/sql-functions.md is stale: run `cargo xtask codegen`");
}
