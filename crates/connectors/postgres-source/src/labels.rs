//! Tells from two states of the catalog which labels of enums were renamed. It does no I/O.
//!
//! A row stores the OID of its label. So a rename changes the row's value, and neither the log nor the table shows that.

use crate::fingerprint::{hash, parse_words, words};
use headwater_connector::{Error, Json};
use headwater_debezium::gaps::load_field;
use std::collections::BTreeMap;

/// The offset's field. Its form is `version:words`. Each label has two words, for its OID and the hash of its text.
pub(crate) const FIELD: &str = "headwater_labels";
const VERSION: &str = "1";
/// Each batch carries the offset. For further labels, a restart hides a rename since the last audit.
const STORED_MAX: usize = 1_000;

/// A label as it is now.
pub(crate) struct Label {
    pub oid: u32,
    pub text: String,
    /// The transaction that has last changed it.
    pub xid: u32,
}

/// The labels of the captured columns at the last audit.
#[derive(Default)]
pub(crate) struct Labels {
    hashes: BTreeMap<u32, u32>,
    text: Option<String>,
}

impl Labels {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let parse = |text: &str| {
            let words = parse_words(text.split_once(':').filter(|it| it.0 == VERSION)?.1)?;
            let (pairs, []) = words.as_chunks::<2>() else { return None };
            let hashes = pairs.iter().map(|[oid, hash]| (*oid, *hash)).collect();
            Some(Self { hashes, text: Some(text.to_owned()) })
        };
        load_field(offset, FIELD, parse).map(Option::unwrap_or_default)
    }

    /// Takes an audit.
    pub(crate) fn new<'a>(labels: impl Iterator<Item = &'a Label>) -> Self {
        let hashes: BTreeMap<_, _> = labels.map(|it| (it.oid, hash(&it.text))).collect();
        let stored = words(hashes.iter().take(STORED_MAX).flat_map(|(oid, hash)| [oid, hash]));
        Self { text: (!hashes.is_empty()).then(|| format!("{VERSION}:{stored}")), hashes }
    }

    /// The value of [`FIELD`].
    pub(crate) fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    pub(crate) fn is_renamed(&self, label: &Label) -> bool {
        self.hashes.get(&label.oid).is_some_and(|it| *it != hash(&label.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::json;

    #[test]
    fn the_stored_form_is_fixed_and_bounded() {
        let label = |oid, text: &str| Label { oid, text: text.to_owned(), xid: 0 };
        assert_eq!(Labels::new([label(7, "a")].iter()).text(), Some("1:0000000769772661"));
        let many: Vec<_> = (0..=STORED_MAX as u32).map(|it| label(it, "a")).collect();
        let loaded = Labels::load(Some(&json!({FIELD: Labels::new(many.iter()).text()}))).unwrap();
        let is_renamed = |(oid, text)| loaded.is_renamed(&label(oid, text));
        assert_eq!([(999, "a"), (999, "b"), (1000, "b")].map(is_renamed), [false, true, false]);
        for text in ["2:", "1:00000007", "1:é"] {
            assert!(Labels::load(Some(&json!({FIELD: text}))).is_err(), "{text}");
        }
    }
}
