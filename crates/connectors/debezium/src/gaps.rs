//! Remembers the tables that have had a change which no record shows. It does no I/O.
//!
//! Each offset has these gaps, so a restart hides none. A gap ends with a snapshot of its table that starts after it.
//! A snapshot sends no deletes, so a topic that may keep removed rows must be recreated first.

use headwater_connector::{Error, Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// The offset's field. It is JSON in a text: the version, and then `[cause, table, has_started, time_ms]`.
const FIELD: &str = "headwater_gaps";
/// The gaps of [`Cause::Rewrite`] have the same form. Earlier releases would reject that cause in [`FIELD`].
const REWRITES_FIELD: &str = "headwater_rewrites";
const VERSION: u64 = 1;
/// The status and the offset name no more tables for one cause. The log has the others.
const TABLES_MAX: usize = 100;

const SNAPSHOT: &str = "send a signal for a snapshot";
const REFILL: &str = "recreate the topic, empty its copies, and then send a signal for a snapshot with \
    topics-recreated set to true";

/// The reason why a topic differs from its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A foreign key may change rows at any time.
    Cascade,
    /// The key has other columns.
    Key,
    KeyType,
    Partition,
    /// A record has the placeholder for a large value.
    Placeholder,
    /// A signal has said that the topic is new.
    Recreated,
    Replaced,
    /// DDL has rewritten a table for a wider type, and may have changed values on the way.
    Rewrite,
    Truncate,
    /// DDL has changed the values of a column.
    Values,
}

const CAUSES: [(Cause, &str); 10] = [
    (Cause::Cascade, "cascade"),
    (Cause::Key, "key"),
    (Cause::KeyType, "key type"),
    (Cause::Partition, "partition"),
    (Cause::Placeholder, "placeholder"),
    (Cause::Recreated, "recreated"),
    (Cause::Replaced, "replaced"),
    (Cause::Rewrite, "rewrite"),
    (Cause::Truncate, "truncate"),
    (Cause::Values, "values"),
];

impl Cause {
    /// Whether a snapshot alone makes the topic equal to its table.
    fn ends_with_snapshot(self) -> bool {
        matches!(self, Self::Placeholder | Self::Recreated | Self::Rewrite | Self::Values)
    }

    pub(crate) fn warning(self, tables: &str) -> String {
        match self {
            Self::Cascade => format!(
                "the binlog lacks the changes that a foreign key with CASCADE or SET NULL makes in {tables}: change \
                 the key to RESTRICT, and let the application change those rows; then {REFILL}"
            ),
            Self::Key => format!(
                "the topic has rows of {tables} under their former key, because DDL has changed the key's columns or values: \
                 give the copies the new key, {REFILL}"
            ),
            Self::KeyType => format!(
                "the key of {tables} has a new type, so a converter with schemas gives each row a second key, \
                 possibly in another partition, and a sink that reads both may keep the older row: {REFILL}"
            ),
            Self::Partition => format!(
                "the topic may lack rows of {tables} or keep removed ones, because a partition was dropped, \
                 truncated or moved: {REFILL}"
            ),
            Self::Placeholder => format!(
                "records of {tables} have a placeholder for a large value that an update did not change: run \
                 ALTER TABLE ... REPLICA IDENTITY FULL, also on each partition, and then {SNAPSHOT}"
            ),
            Self::Recreated => {
                format!(
                    "the recreated topic lacks rows of {tables} until a whole snapshot has ended"
                )
            }
            Self::Replaced => format!(
                "the topic does not show that {tables} was dropped, renamed or replaced: {REFILL}; if it is gone \
                 for good, exclude it"
            ),
            Self::Rewrite => format!(
                "ALTER TABLE ... TYPE has rewritten {tables}, and the log does not show whether USING has changed \
                 values: {SNAPSHOT}, which also ends this warning"
            ),
            Self::Truncate => format!(
                "the topic keeps the rows that TRUNCATE has removed from {tables}: {REFILL}; in future use DELETE, \
                 or set skipped.operations=none, which helps only a consumer that applies truncate events, such as \
                 the JDBC sink with truncate.enabled=true on an uncompacted topic with one partition"
            ),
            Self::Values => format!(
                "the topic has outdated values of {tables}, because DDL has filled or converted a column: {SNAPSHOT}"
            ),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Gaps {
    by_cause: BTreeMap<Cause, BTreeMap<String, Gap>>,
}

#[derive(Debug, PartialEq)]
struct Gap {
    /// A snapshot has started since the gap.
    has_started: bool,
    /// The time at which the source last noted it.
    time_ms: i64,
}

impl Gaps {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let parse = |text: &str| {
            let (list, mut gaps) = (text.parse::<Json>().ok()?, Self::default());
            for entry in list.as_array()?.split_first().filter(|it| *it.0 == VERSION)?.1 {
                let [cause, table, has_started, time_ms] = entry.as_array()?.as_slice() else {
                    return None;
                };
                let (cause, _) = CAUSES.into_iter().find(|it| *cause == it.1)?;
                let tables = gaps.by_cause.entry(cause).or_default();
                let gap = Gap { has_started: has_started.as_bool()?, time_ms: time_ms.as_i64()? };
                tables.insert(table.as_str()?.to_owned(), gap);
            }
            Some(gaps)
        };
        let mut gaps = load_field(offset, FIELD, parse)?.unwrap_or_default();
        gaps.by_cause
            .extend(load_field(offset, REWRITES_FIELD, parse)?.unwrap_or_default().by_cause);
        Ok(gaps)
    }

    pub(crate) fn store(&self, offset: &mut Json) {
        let mut lists = BTreeMap::new();
        for (cause, name) in CAUSES {
            let field = if cause == Cause::Rewrite { REWRITES_FIELD } else { FIELD };
            for (table, gap) in self.by_cause.get(&cause).into_iter().flatten() {
                let list = lists.entry(field).or_insert_with(|| vec![Json::from(VERSION)]);
                list.push(json!([name, table, gap.has_started, gap.time_ms]));
            }
        }
        let Some(fields) = offset.as_object_mut() else { return };
        for (field, list) in lists {
            fields.insert(field.to_owned(), Json::from(list).to_string().into());
        }
    }

    /// Returns whether the warnings have changed.
    pub(crate) fn insert(&mut self, table: &str, cause: Cause, time_ms: i64) -> bool {
        let (tables, new) =
            (self.by_cause.entry(cause).or_default(), Gap { has_started: false, time_ms });
        if let Some(gap) = tables.get_mut(table) {
            *gap = new;
            return false;
        }
        tables.len() < TABLES_MAX && tables.insert(table.to_owned(), new).is_none()
    }

    pub(crate) fn tables(&self, cause: Cause) -> impl Iterator<Item = &String> {
        self.by_cause.get(&cause).into_iter().flat_map(BTreeMap::keys)
    }

    /// The time of the table's last gap that needs a new topic.
    pub(crate) fn outdated_until_ms(&self, table: &str) -> Option<i64> {
        let lasting = self.by_cause.iter().filter(|it| !it.0.ends_with_snapshot());
        lasting.filter_map(|it| it.1.get(table)).map(|gap| gap.time_ms).max()
    }

    pub(crate) fn start_repairs(&mut self, is_read: impl Fn(&str) -> bool) {
        let repaired = self.by_cause.iter_mut().filter(|it| it.0.ends_with_snapshot());
        for (table, gap) in repaired.flat_map(|it| it.1) {
            gap.has_started |= is_read(table);
        }
    }

    /// The table's topic is new, so it lacks only a snapshot.
    pub(crate) fn recreate(&mut self, table: &str, time_ms: i64) {
        self.retain(|own, _| own != table);
        self.insert(table, Cause::Recreated, time_ms);
    }

    /// `keeps` gets a table, and whether a snapshot has started since its gap.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&str, bool) -> bool) {
        self.by_cause.retain(|_, tables| {
            tables.retain(|table, gap| keeps(table, gap.has_started));
            !tables.is_empty()
        });
    }

    /// A snapshot is about to send the values of the tables in `pending`.
    pub(crate) fn warnings(&self, pending: &BTreeSet<String>) -> Vec<String> {
        let warnings = self.by_cause.iter().filter_map(|(cause, tables)| {
            let named =
                tables.keys().filter(|it| *cause != Cause::Values || !pending.contains(*it));
            let names = Vec::from_iter(named.map(String::as_str)).join(", ");
            let more = if tables.len() < TABLES_MAX { "" } else { " (the log may name more)" };
            (!names.is_empty()).then(|| cause.warning(&format!("{names}{more}")))
        });
        warnings.collect()
    }
}

/// Reads a text that a source has added to Debezium's offset.
pub fn load_field<T>(
    offset: Option<&Json>,
    name: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    let Some(field) = offset.and_then(|it| it.get(name)).filter(|it| !it.is_null()) else {
        return Ok(None);
    };
    field.as_str().and_then(parse).map(Some).ok_or_else(|| {
        Error::fatal(format!(
            "the offset's {name} has an unknown form: use the version that wrote it, or store the offset without it"
        ))
    })
}

/// Checks the gaps and the keys' schemas in an offset that a person wants to store.
pub fn check_offset(offset: &Json) -> Result<(), Error> {
    crate::keys::check_offset(offset)?;
    crate::key_hashes::KeyHashes::load(Some(offset))?;
    Gaps::load(Some(offset)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        let (mut gaps, mut offset) = (Gaps::default(), json!({}));
        gaps.store(&mut offset);
        assert_eq!(offset, json!({}));
        gaps.insert("s.a", Cause::Values, 7);
        gaps.start_repairs(|it| it == "s.a");
        gaps.insert("s.a", Cause::Key, 7);
        gaps.insert("s.a", Cause::Rewrite, 7);
        gaps.store(&mut offset);
        assert_eq!(offset[REWRITES_FIELD], r#"[1,["rewrite","s.a",false,7]]"#);
        assert_eq!(offset[FIELD], r#"[1,["key","s.a",false,7],["values","s.a",true,7]]"#);
        assert_eq!(Gaps::load(Some(&offset)).unwrap().by_cause, gaps.by_cause);
        for text in ["[2]", "{}", r#"[1,["new","s.a",true,7]]"#, r#"[1,["key","s.a"]]"#] {
            assert!(check_offset(&json!({FIELD: text})).is_err(), "{text}");
        }
    }

    #[test]
    fn a_change_during_a_snapshot_needs_another_one() {
        let mut gaps = Gaps::default();
        assert!(gaps.insert("s.a", Cause::Values, 7));
        gaps.start_repairs(|it| it == "s.a");
        assert!(!gaps.insert("s.a", Cause::Values, 7));
        gaps.retain(|_, has_started| !has_started);
        assert_eq!(gaps.warnings(&[].into()).len(), 1);
    }

    #[test]
    fn removed_rows_need_a_new_topic_and_then_a_snapshot() {
        let snapshot = |gaps: &mut Gaps| {
            gaps.start_repairs(|_| true);
            gaps.retain(|_, has_started| !has_started);
            gaps.warnings(&[].into())
        };
        for (cause, name) in CAUSES {
            let mut gaps = Gaps::default();
            gaps.insert("s.a", cause, 7);
            let asks_for_refill = cause.warning("s.a").contains(REFILL);
            assert_eq!(snapshot(&mut gaps).len(), usize::from(asks_for_refill), "{name}");
            gaps.recreate("s.a", 8);
            assert_eq!(gaps.warnings(&[].into()), [Cause::Recreated.warning("s.a")]);
            assert_eq!(snapshot(&mut gaps), [""; 0]);
        }
    }

    #[test]
    fn a_cause_with_many_tables_hides_no_other_cause() {
        let mut gaps = Gaps::default();
        let is_new = |it: &usize| gaps.insert(&format!("s.t{it}"), Cause::Cascade, 7);
        assert_eq!((0..=TABLES_MAX).filter(is_new).count(), TABLES_MAX);
        gaps.insert("s.last", Cause::Truncate, 7);
        let warnings = gaps.warnings(&[].into());
        assert!(warnings[0].contains("may name more") && warnings[1].contains("s.last"));
    }
}
