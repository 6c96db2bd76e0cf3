//! Tells from two states of the catalog which DDL may have changed a table's rows. It does no I/O.
//!
//! The log has neither DDL nor the rows that it changes. So each offset has a fingerprint of the tables at the last
//! audit. A transaction's id in the catalog tells an `ALTER TABLE` that rewrites a table from a `VACUUM FULL`.

use crate::labels::Label;
use headwater_connector::{Error, Json};
use headwater_debezium::gaps::load_field;
use md5::{Digest, Md5};
use std::collections::BTreeMap;

/// The offset's field. Its form is `version:newest OID:tables`, and `;` ends each table. A table has words of eight
/// hexadecimal digits: its OID, the hash of its key, an OID and a file for each leaf, and after a `.` its columns.
pub(crate) const FIELD: &str = "headwater_columns";
const VERSION: &str = "1";
const WORD_DIGITS: usize = 8;
/// Each batch carries the offset. For the tables beyond this size, a restart hides the DDL since the last audit.
const TEXT_BYTES_MAX: usize = 32 << 10;

/// The parts of a column's word.
const NAME: u32 = 0xffff_0000;
const FAMILY: u32 = 0xe000;
const DIGITS: u32 = 0x1f00;
const HAS_MISSING: u32 = 0x80;
const TYPE: u32 = 0x7f;
const KIND: u32 = FAMILY | DIGITS | TYPE;
/// A change of the type within a family keeps each value, unless it takes digits away.
const EXACT: u32 = 0x2000;
const FLOAT: u32 = 0x4000;
const TEXT: u32 = 0x6000;
const TIME: u32 = 0x8000;
const TIMESTAMP: u32 = 0xa000;
const ZONED: u32 = 0xc000;

/// A table as it is now.
#[derive(Clone, Default)]
pub(crate) struct Structure {
    /// In the order of their numbers, with the dropped ones.
    pub columns: Vec<Column>,
    /// The names of the columns in the records' key.
    pub key: Vec<String>,
    /// The key has a `char(n)` without its trailing spaces.
    pub has_trimmed_key: bool,
    /// The table itself, or else its partitions.
    pub leaves: Vec<Leaf>,
}

#[derive(Clone, Default)]
pub(crate) struct Column {
    /// It is empty for a dropped column.
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    /// The rows that are older than the column take its value from the catalog.
    pub has_missing: bool,
    pub has_default_or_not_null: bool,
    /// An identity, or a stored generated column.
    pub is_generated: bool,
    pub may_be_large: bool,
    /// The log has its value for a deleted row.
    pub is_in_deletes: bool,
    /// The type within its domains and arrays, if that is `char(n)` or an enum.
    pub inner: Option<Inner>,
    /// The transaction that has last altered it.
    pub xid: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inner {
    Char {
        is_array: bool,
        has_one_character: bool,
    },
    /// With the type's OID.
    Enum(u32),
}

/// A table that stores rows.
#[derive(Clone, Default)]
pub(crate) struct Leaf {
    pub oid: u32,
    pub name: (String, String),
    pub file: u32,
    /// The transaction that has created the file.
    pub file_xid: u32,
    /// The transaction that has attached it as a partition, unless that has also created it.
    pub attach_xid: Option<u32>,
    /// It stores values out of line, and the log lacks its old rows.
    pub has_large_values: bool,
    /// An estimate from the statistics.
    pub rows: u64,
}

/// A change that leaves a gap in the topic, if the table had rows.
pub(crate) enum Suspect<'a> {
    Key,
    /// The key has another type. Its values may mean the same under both.
    KeyType {
        is_convertible: bool,
    },
    /// The column has other values in the rows that are not newer than these transactions.
    Values(&'a Column, Vec<u32>),
    /// The same for a rewrite that keeps all values, unless it has `USING`. The catalog does not show that.
    Widened(&'a Column, Vec<u32>),
    /// The column's enum has a new name for this label.
    Label(&'a Column, &'a Label),
    RemovedLeaf,
    AttachedLeaf(&'a Leaf, u32),
    /// `TRUNCATE` or `VACUUM FULL` has given a partition a new file.
    RewrittenLeaf(&'a Leaf),
}

struct Fingerprint {
    key: u32,
    /// By the leaf's OID.
    files: BTreeMap<u32, u32>,
    columns: Vec<u32>,
}

#[derive(Default)]
pub(crate) struct Fingerprints {
    /// The greatest OID at the last audit, or 0 before the first.
    newest: u32,
    tables: BTreeMap<u32, Fingerprint>,
    text: Option<String>,
}

impl Fingerprints {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let table = |text: &str| {
            let (head, columns) = text.split_once('.')?;
            let head = parse_words(head)?;
            let ([oid, key], files) = head.split_first_chunk::<2>()?;
            let (files, []) = files.as_chunks::<2>() else { return None };
            let files = files.iter().map(|[leaf, file]| (*leaf, *file)).collect();
            Some((*oid, Fingerprint { key: *key, files, columns: parse_words(columns)? }))
        };
        let parse = |text: &str| {
            let [VERSION, newest, tables] = *text.split(':').collect::<Vec<_>>() else {
                return None;
            };
            let tables = tables.split_terminator(';').map(table).collect::<Option<_>>()?;
            Some(Self { newest: newest.parse().ok()?, tables, text: Some(text.to_owned()) })
        };
        load_field(offset, FIELD, parse).map(Option::unwrap_or_default)
    }

    /// The value of [`FIELD`].
    pub(crate) fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// The changes of a table since the last audit.
    pub(crate) fn compare<'a>(&self, oid: u32, now: &'a Structure) -> Vec<Suspect<'a>> {
        match self.tables.get(&oid) {
            Some(then) => then.compare(now),
            // The table may have got rows and then a column since it was created.
            None if self.newest > 0 && oid > self.newest => {
                let added = now.columns.iter().filter(|it| it.has_missing);
                added.map(|it| Suspect::Values(it, vec![it.xid])).collect()
            }
            None => Vec::new(),
        }
    }

    /// Takes an audit.
    pub(crate) fn update(&mut self, tables: &BTreeMap<u32, Structure>, newest: u32) {
        let newest = newest.max(self.newest);
        let new =
            |(oid, now): (&u32, &Structure)| (*oid, Fingerprint::new(now, self.tables.get(oid)));
        let tables: BTreeMap<_, _> = tables.iter().map(new).collect();
        let mut text = format!("{VERSION}:{newest}:");
        for (oid, Fingerprint { key, files, columns }) in &tables {
            let files = files.iter().flat_map(|(leaf, file)| [leaf, file]);
            let own = format!("{}.{};", words([oid, key].into_iter().chain(files)), words(columns));
            if text.len() + own.len() <= TEXT_BYTES_MAX {
                text += &own;
            }
        }
        *self = Self { newest, tables, text: Some(text) };
    }
}

impl Fingerprint {
    /// A dropped column keeps its word, because the topic still has its name.
    fn new(now: &Structure, then: Option<&Self>) -> Self {
        let word = |(place, column): (usize, &Column)| match column.name.is_empty() {
            true => then.and_then(|it| it.columns.get(place)).copied().unwrap_or_default(),
            false => column.word(),
        };
        Self {
            key: now.key_hash(),
            files: now.leaves.iter().map(|it| (it.oid, it.file)).collect(),
            columns: now.columns.iter().enumerate().map(word).collect(),
        }
    }

    fn compare<'a>(&self, now: &'a Structure) -> Vec<Suspect<'a>> {
        let mut suspects = Vec::from_iter((now.key_hash() != self.key).then_some(Suspect::Key));
        let has_new_type = |(column, old): &(&Column, &u32)| {
            let old = **old;
            let stays_text = old & FAMILY == TEXT && column.word() & FAMILY == TEXT;
            now.key.contains(&column.name) && (old ^ column.word()) & KIND != 0 && !stays_text
        };
        let retyped: Vec<_> = now.columns.iter().zip(&self.columns).filter(has_new_type).collect();
        if suspects.is_empty() && !retyped.is_empty() {
            let is_convertible = retyped.iter().all(|(column, old)| converts(**old, column.word()));
            suspects.push(Suspect::KeyType { is_convertible });
        }
        let (kept, added): (Vec<_>, Vec<_>) =
            now.leaves.iter().partition(|it| self.files.contains_key(&it.oid));
        suspects.extend((kept.len() < self.files.len()).then_some(Suspect::RemovedLeaf));
        suspects.extend(
            added.into_iter().filter_map(|it| Some(Suspect::AttachedLeaf(it, it.attach_xid?))),
        );
        let (same, rewritten): (Vec<&Leaf>, Vec<&Leaf>) =
            kept.into_iter().partition(|it| self.files.get(&it.oid) == Some(&it.file));
        // A statement on the table itself rewrites all of its leaves.
        let rewrite = rewritten.first().filter(|_| same.is_empty()).map(|it| it.file_xid);
        if rewrite.is_none() {
            suspects.extend(rewritten.into_iter().map(Suspect::RewrittenLeaf));
        }
        let (changed, mut widened) = self.changed_columns(&now.columns, rewrite);
        let xids = |column: &Column| rewrite.into_iter().chain([column.xid]).collect();
        // A wider key is common, and the fix for a converted one would be a new topic.
        widened.retain(|it| !now.key.contains(&it.name));
        suspects.extend(changed.into_iter().map(|it| Suspect::Values(it, xids(it))));
        suspects.extend(widened.into_iter().map(|it| Suspect::Widened(it, xids(it))));
        suspects
    }

    /// The columns with other values, and those that `USING` may have changed. `rewrite` is the transaction that has
    /// last rewritten the table.
    fn changed_columns<'a>(
        &self,
        now: &'a [Column],
        rewrite: Option<u32>,
    ) -> (Vec<&'a Column>, Vec<&'a Column>) {
        let mut widened = Vec::new();
        let (mut changed, mut altered, mut has_new_type) = (Vec::new(), Vec::new(), false);
        for (place, column) in now.iter().enumerate().filter(|it| !it.1.name.is_empty()) {
            let (new, is_in_rewrite) = (column.word(), rewrite == Some(column.xid));
            match self.columns.get(place) {
                None => {
                    // A rewrite clears `has_missing`, and a second one hides which transaction has done that.
                    let is_filled = column.has_missing
                        || column.is_generated
                        || (rewrite.is_some() && column.has_default_or_not_null);
                    let has_used_name = self.columns.iter().any(|old| (old ^ new) & NAME == 0);
                    changed.extend((is_filled || has_used_name).then_some(column));
                }
                Some(old) if (old ^ new) & KIND != 0 => {
                    has_new_type = true;
                    if rewrite.is_some() && !widens(*old, new) {
                        changed.push(column);
                    } else if is_in_rewrite || (rewrite.is_some() && needs_rewrite(*old, new)) {
                        widened.push(column);
                    }
                }
                // Each rewrite alters a column that has its value in the catalog.
                Some(old) => {
                    altered.extend((is_in_rewrite && old & HAS_MISSING == 0).then_some(column))
                }
            }
        }
        // Without another reason for the rewrite, `USING` has converted a column to its own type.
        if changed.is_empty() && !has_new_type {
            return (altered, widened);
        }
        widened.extend(altered);
        (changed, widened)
    }
}

impl Structure {
    fn key_hash(&self) -> u32 {
        hash(&(self.key.join("\0") + if self.has_trimmed_key { "\0\0" } else { "" }))
    }
}

impl Column {
    fn word(&self) -> u32 {
        let given = u32::try_from(self.modifier).ok();
        let (family, digits) = match self.type_oid {
            // `bigint`, `smallint`, `integer` and `numeric`.
            20 | 21 | 23 => (EXACT, 0),
            1700 => (EXACT, given.map_or(u32::MAX, |it| it.saturating_sub(4) & 0x7ff)),
            // `real` and `double precision`.
            700 => (FLOAT, 0),
            701 => (FLOAT, 1),
            // `text` and `varchar`.
            25 | 1043 => (TEXT, 0),
            1083 => (TIME, given.unwrap_or(6)),
            1114 => (TIMESTAMP, given.unwrap_or(6)),
            1184 => (ZONED, given.unwrap_or(6)),
            _ => (0, 0),
        };
        let missing = if self.has_missing { HAS_MISSING } else { 0 };
        let kind = hash(&format!("{} {}", self.type_oid, self.modifier)) & TYPE;
        (hash(&self.name) & NAME) | family | (digits.min(DIGITS >> 8) << 8) | missing | kind
    }
}

fn is_integer(word: u32) -> bool {
    let integer = |type_oid| Column { type_oid, modifier: -1, ..Column::default() }.word();
    [20, 21, 23].into_iter().any(|it| (integer(it) ^ word) & KIND == 0)
}

/// Whether the server stores the values of a wider type in another form. If not, `VACUUM FULL` explains a new file.
fn needs_rewrite(old: u32, new: u32) -> bool {
    let has_new_scale = (old ^ new) & DIGITS != 0 && new & DIGITS != DIGITS;
    old & FAMILY == FLOAT || is_integer(old) || (old & FAMILY == EXACT && has_new_scale)
}

/// Both are integers, or decimals with the same scale.
fn converts(old: u32, new: u32) -> bool {
    old & FAMILY == EXACT
        && (old ^ new) & (FAMILY | DIGITS) == 0
        && is_integer(old) == is_integer(new)
}

fn widens(old: u32, new: u32) -> bool {
    let is_same_family = old & FAMILY != 0 && old & FAMILY == new & FAMILY;
    let is_integer = old & (FAMILY | DIGITS) == EXACT;
    (is_same_family && old & DIGITS <= new & DIGITS) || (is_integer && new & FAMILY == FLOAT)
}

pub(crate) fn hash(text: &str) -> u32 {
    u128::from_be_bytes(Md5::digest(text.as_bytes()).into()) as u32
}

pub(crate) fn words<'a>(words: impl IntoIterator<Item = &'a u32>) -> String {
    Vec::from_iter(words.into_iter().map(|it| format!("{it:08x}"))).concat()
}

pub(crate) fn parse_words(text: &str) -> Option<Vec<u32>> {
    let (words, []) = text.as_bytes().as_chunks::<WORD_DIGITS>() else { return None };
    words.iter().map(|it| u32::from_str_radix(str::from_utf8(it).ok()?, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::json;

    fn table(columns: usize) -> Structure {
        let column =
            Column { name: "a".to_owned(), type_oid: 23, modifier: -1, ..Column::default() };
        let leaf = Leaf { oid: 7, file: 9, ..Leaf::default() };
        let (columns, key) = (vec![column; columns], vec!["a".to_owned()]);
        Structure { columns, key, has_trimmed_key: false, leaves: vec![leaf] }
    }

    fn stored(tables: &BTreeMap<u32, Structure>) -> Json {
        let mut fingerprints = Fingerprints::default();
        fingerprints.update(tables, 5000);
        json!({FIELD: fingerprints.text()})
    }

    #[test]
    fn the_stored_form_is_fixed() {
        let offset = stored(&[(7, table(1))].into());
        assert_eq!(offset[FIELD], "1:5000:00000007697726610000000700000009.69772074;");
        let loaded = Fingerprints::load(Some(&offset)).unwrap();
        assert!(loaded.compare(7, &table(1)).is_empty());
        assert!(matches!(
            loaded.compare(7, &Structure { key: Vec::new(), ..table(1) })[..],
            [Suspect::Key]
        ));
        for text in
            ["2:1:", "1:1:00000007.;", "1:1:000000070000000700000007.;", "1:1:0000000700000007.é;"]
        {
            assert!(Fingerprints::load(Some(&json!({FIELD: text}))).is_err(), "{text}");
        }
    }

    #[test]
    fn tables_beyond_the_limit_give_no_false_warning() {
        let mut wide = table(1000);
        wide.columns[0].has_missing = true;
        let offset = stored(&(1..10).map(|oid| (oid, wide.clone())).collect());
        assert!(offset[FIELD].as_str().unwrap().len() <= TEXT_BYTES_MAX);
        let loaded = Fingerprints::load(Some(&offset)).unwrap();
        assert_eq!((loaded.tables.len(), loaded.compare(9, &wide).len()), (4, 0));
    }
}
