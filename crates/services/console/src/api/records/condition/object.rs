//! Checks a JSON object and splits it into its members, in one pass.
//!
//! A filter spends most of its time here. This code accepts only JSON that the decoder accepts too, and gives no reason
//! for a refusal. The caller then asks the decoder.

use headwater_formats::json::scan::{Dialect, DialectScanner, Token};

/// An object with more members is rejected.
const MEMBERS_MAX: usize = 4_096;

/// The key with its quotes, and the text of the value.
pub(super) type Member<'a> = (&'a str, &'a str);

#[derive(Clone)]
struct Strict;

impl Dialect for Strict {
    type Error = ();
    const DEPTH_MAX: usize = 32;

    fn expected(_: &str, _: &str, _: usize) {}

    fn too_deep(_: &str, _: usize) {}
}

pub(super) fn split(json: &str) -> Option<Vec<Member<'_>>> {
    let mut scanner = DialectScanner::<Strict>::new(json);
    scanner.peek().ok().filter(|token| *token == Token::Object)?;
    let mut members = Vec::with_capacity(16);
    let mut more = scanner.open(b'}', 0).ok()?;
    while more && members.len() < MEMBERS_MAX {
        members.push((scanner.skip_key().ok()?, scanner.skip(1).ok()?));
        more = scanner.more(b'}').ok()?;
    }
    (!more && scanner.end().is_ok()).then_some(members)
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;
    use std::collections::BTreeMap;

    #[test]
    fn it_agrees_with_serde_after_any_change_of_one_byte() {
        let sample = r#" {"a" :[1,-0.5e+3, {"b":null},[],{ }],"long enough é":"\u00e9\ud800\n\\\"x","c":true,"d":false,"e":10E2} "#;
        for at in 0..sample.len() {
            for (byte, removed) in
                (0..=127).flat_map(|it| [(Some(it), 0), (Some(it), 1), (None, 1)])
            {
                let mut bytes = Vec::from(sample);
                bytes.splice(at..at + removed, byte);
                let Ok(json) = str::from_utf8(&bytes) else { continue };
                let wanted = serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok();
                let wanted = wanted.map(|it| it.into_iter().map(|(key, text)| (key, text.get())));
                let found = super::split(json).map(|it| {
                    it.into_iter().map(|(key, text)| (serde_json::from_str(key).unwrap(), text))
                });
                assert_eq!(
                    found.map(BTreeMap::from_iter),
                    wanted.map(BTreeMap::from_iter),
                    "{json}"
                );
            }
        }
    }

    #[test]
    fn it_refuses_deep_values() {
        assert_eq!(super::split(&r#"{"a":["#.repeat(100_000)), None);
    }
}
