//! Estimates the memory of a request before its body is parsed.

use headwater_http::{Shape, Tier};
use serde::Deserialize;
use serde_json::value::RawValue;

/// A transform or a predicate. A validation describes each of its settings, although its alias may have one letter.
const ALIAS_WEIGHT: usize = 160 << 10;

#[derive(Deserialize)]
struct Lists<'a> {
    #[serde(borrow)]
    transforms: Option<&'a RawValue>,
    #[serde(borrow)]
    predicates: Option<&'a RawValue>,
    #[serde(borrow)]
    config: Option<&'a RawValue>,
}

pub(super) fn estimate(_path: &str, body: &[u8]) -> (Tier, usize) {
    let shape = Shape::of(body);
    // Serde rejects a repeated name, and the handler may not.
    let aliases = aliases(body).unwrap_or(shape.tokens + shape.separators);
    (Tier::Low, shape.tree_with_strings().saturating_add(aliases.saturating_mul(ALIAS_WEIGHT)))
}

/// An upper bound on the aliases of a config, which may have a name around it.
fn aliases(body: &[u8]) -> Option<usize> {
    let body = str::from_utf8(body).ok()?.trim_start_matches('\u{feff}').trim_start();
    if !body.starts_with('{') {
        return Some(0);
    }
    let outer: Lists<'_> = serde_json::from_str(body).ok()?;
    let inner = outer.config.map(RawValue::get).filter(|it| it.starts_with('{'));
    let inner = inner.map(serde_json::from_str::<Lists<'_>>).transpose().ok()?;
    let lists = inner.iter().chain([&outer]).flat_map(|it| [it.transforms, it.predicates]);
    // An escape may hide a comma.
    Some(lists.flatten().map(|list| list.get().split([',', '\\']).count()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lists_of_aliases_count() {
        for (body, count) in [
            ("", Some(0)),
            (r#"{"topics": "a,b,c", "transforms": null}"#, Some(0)),
            (r#"{"transforms": "a,a\u002ca", "predicates": "p"}"#, Some(4)),
            (r#"{"name": "n", "config": {"transforms": "a,b"}}"#, Some(2)),
            (r#"{"transforms": "", "transforms": "a,b"}"#, None),
        ] {
            assert_eq!(aliases(body.as_bytes()), count, "{body}");
        }
    }
}
