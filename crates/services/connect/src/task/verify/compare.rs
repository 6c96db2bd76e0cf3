//! Compares the row of one key with its records. It has no I/O and no clock.
//!
//! The topic had the settled records before the scan began, and the recent ones include each change up to the scan's end.
//! So a correct topic shows the scan's row after its last settled record, or after one of the recent records. A key
//! without recent records has only one such state, and its comparison is exact.

use super::entry::{Entry, NULL, Order, Side, State, UNAVAILABLE};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Equal,
    /// Neither side has the key.
    Deleted,
    /// Without records, retention may be the cause.
    Missing {
        has_records: bool,
    },
    Extra,
    /// The digests of the names of the fields that differ.
    Different(Vec<u64>),
    NotJudged(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The key has recent records, and none of its states is the row.
    Changing,
    Duplicate,
    Unreadable,
    Unavailable,
    OtherColumns,
}

/// The last settled and the last recent truncation, by topic and table.
#[derive(Default)]
pub(super) struct Truncations(BTreeMap<(u32, u64, Side), Order>);

impl Truncations {
    pub fn add(&mut self, topic: u32, table: u64, side: Side, order: Order) {
        let last = self.0.entry((topic, table, side)).or_insert(order);
        *last = order.max(*last);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    fn after(&self, record: &Entry, side: Side) -> Option<Order> {
        self.0.get(&(record.topic, record.table, side)).copied().filter(|it| *it > record.order)
    }

    fn separates(&self, record: &Entry, next: Order) -> bool {
        let sides = [Side::Settled, Side::Recent].into_iter();
        sides.filter_map(|side| self.after(record, side)).any(|it| it < next)
    }
}

/// Takes the entries of one key, sorted by side and order. Its memory does not grow with their number.
pub(super) struct Comparer<'a> {
    truncations: &'a Truncations,
    row: State,
    is_duplicate: bool,
    last: Option<Entry>,
    is_changing: bool,
    /// The outcome for the first state that equals the row, or else for the last state so far.
    outcome: Option<Outcome>,
}

impl<'a> Comparer<'a> {
    pub fn new(truncations: &'a Truncations) -> Self {
        let (row, last, outcome) = (State::Absent, None, None);
        Self { truncations, row, is_duplicate: false, last, is_changing: false, outcome }
    }

    pub fn push(&mut self, mut entry: Entry) {
        if entry.side == Side::Row {
            self.is_duplicate |= self.row != State::Absent;
            self.row = entry.state;
            return;
        }
        if entry.side == Side::Recent {
            self.is_changing = true;
            self.judge_last();
        }
        let last = self.last.as_ref().filter(|it| !self.truncations.separates(it, entry.order));
        if let Some(State::Present { fields: old, .. }) = last.map(|it| &it.state)
            && let State::Present { fields, .. } = &mut entry.state
        {
            // A placeholder says that the value has not changed.
            for (name, value) in fields.iter_mut().filter(|(_, value)| *value == UNAVAILABLE) {
                *value = find(old, *name).unwrap_or(UNAVAILABLE);
            }
        }
        self.last = Some(entry);
    }

    pub fn finish(mut self) -> Outcome {
        self.judge_last();
        match self.outcome {
            _ if self.is_duplicate => Outcome::NotJudged(Reason::Duplicate),
            Some(it @ (Outcome::Equal | Outcome::Deleted | Outcome::NotJudged(_))) => it,
            Some(difference) if !self.is_changing => difference,
            _ => Outcome::NotJudged(Reason::Changing),
        }
    }

    fn judge_last(&mut self) {
        if matches!(self.outcome, Some(Outcome::Equal | Outcome::Deleted)) {
            return;
        }
        let last = self.last.as_ref();
        let is_truncated = |side| last.and_then(|it| self.truncations.after(it, side)).is_some();
        let state = last.filter(|_| !is_truncated(Side::Settled)).map(|it| &it.state);
        let mut outcome = judge(&self.row, state.unwrap_or(&State::Absent), last.is_some());
        if is_truncated(Side::Recent) {
            self.is_changing = true;
            if self.row == State::Absent {
                outcome = Outcome::Deleted;
            }
        }
        self.outcome = Some(outcome);
    }
}

fn judge(row: &State, record: &State, has_records: bool) -> Outcome {
    let (row, record, is_document) = match (row, record) {
        (State::Absent, State::Absent) => return Outcome::Deleted,
        (_, State::Absent) => return Outcome::Missing { has_records },
        (State::Unreadable, _) | (_, State::Unreadable) => {
            return Outcome::NotJudged(Reason::Unreadable);
        }
        (State::Absent, _) => return Outcome::Extra,
        (State::Present { fields: row, is_document }, State::Present { fields, .. }) => {
            (row, fields, *is_document)
        }
    };
    let (mut different, mut doubt) = (Vec::new(), None);
    let both = row.iter().map(|(name, value)| (*name, Some(*value), find(record, *name)));
    let dropped = record.iter().filter(|(name, _)| find(row, *name).is_none());
    for (name, old, new) in both.chain(dropped.map(|(name, value)| (*name, None, Some(*value)))) {
        match (old, new) {
            (Some(UNAVAILABLE), Some(_)) | (Some(_), Some(UNAVAILABLE)) => {
                doubt = Some(Reason::Unavailable);
            }
            _ if old == new => {}
            // A reader takes a column that a record lacks for null.
            (Some(NULL), None) | (None, Some(NULL)) if !is_document => {}
            (None, _) | (_, None) if !is_document => doubt = Some(Reason::OtherColumns),
            _ => different.push(name),
        }
    }
    match different.is_empty() {
        true => doubt.map_or(Outcome::Equal, Outcome::NotJudged),
        false => Outcome::Different(different),
    }
}

fn find(fields: &[(u64, u64)], name: u64) -> Option<u64> {
    let index = fields.binary_search_by_key(&name, |(name, _)| *name).ok()?;
    fields.get(index).map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Row = [u64; 2];
    /// Rows by key. The keys 0 to 2 belong to one table, and 3 to 5 to another with the same topic.
    type Tables = BTreeMap<u8, Row>;
    const KEYS: u8 = 6;

    #[derive(Clone, Copy, Debug)]
    enum Change {
        /// Without a second value, the old one stays and the record has a placeholder.
        Write(u8, u64, Option<u64>),
        Delete(u8),
        Truncate(u8),
    }

    fn change() -> impl Strategy<Value = Change> {
        let write = (0..KEYS, 2..5_u64, proptest::option::of(2..5_u64));
        prop_oneof![
            8 => write.prop_map(|(key, first, second)| Change::Write(key, first, second)),
            3 => (0..KEYS).prop_map(Change::Delete),
            1 => (0..2_u8).prop_map(Change::Truncate),
        ]
    }

    /// Applies a change, and returns it as its record has it.
    fn apply(tables: &mut Tables, change: Change) -> Change {
        match change {
            Change::Write(key, first, second) => {
                let old = tables.get(&key).map(|row| row[1]);
                let second = second.or(old.is_none().then_some(2));
                tables.insert(key, [first, second.or(old).unwrap()]);
                return Change::Write(key, first, second);
            }
            Change::Delete(key) => drop(tables.remove(&key)),
            Change::Truncate(table) => tables.retain(|key, _| key / 3 != table),
        }
        change
    }

    /// The naive model: a consumer's copy after each prefix of the records. It keeps a placeholder that it cannot resolve.
    fn copies(records: &[Change]) -> Vec<Tables> {
        let mut all = vec![Tables::new()];
        for record in records {
            let mut copy = all.last().unwrap().clone();
            match *record {
                Change::Write(key, first, None) if !copy.contains_key(&key) => {
                    copy.insert(key, [first, UNAVAILABLE]);
                }
                other => drop(apply(&mut copy, other)),
            }
            all.push(copy);
        }
        all
    }

    fn present(values: &[u64]) -> State {
        State::Present { fields: (0..).zip(values.iter().copied()).collect(), is_document: false }
    }

    /// Goes the whole way through the bytes and their order.
    fn compare(rows: &Tables, records: &[Change], settled: usize) -> Vec<Outcome> {
        let (mut sorted, mut truncations) = (Vec::new(), Truncations::default());
        let mut add = |key: u8, side, order, state| {
            let (table, mut bytes) = (u64::from(key / 3), Vec::new());
            Entry { topic: 0, key: vec![key], side, order, table, state }.encode(&mut bytes);
            sorted.push(bytes);
        };
        rows.iter().for_each(|(key, row)| add(*key, Side::Row, Order::default(), present(row)));
        for (index, record) in records.iter().enumerate() {
            let side = if index < settled { Side::Settled } else { Side::Recent };
            let order = Order { time: 100 * index as u64, partition: index as u32 % 3, offset: 0 };
            match *record {
                Change::Write(key, first, second) => {
                    add(key, side, order, present(&[first, second.unwrap_or(UNAVAILABLE)]));
                }
                Change::Delete(key) => add(key, side, order, State::Absent),
                Change::Truncate(table) => truncations.add(0, table.into(), side, order),
            }
        }
        sorted.sort();
        let outcome = |key| {
            let mut comparer = Comparer::new(&truncations);
            let entries = sorted.iter().map(|bytes| Entry::decode(bytes).unwrap());
            entries.filter(|it| it.key == [key]).for_each(|it| comparer.push(it));
            comparer.finish()
        };
        (0..KEYS).map(outcome).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 1000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default()
        })]

        #[test]
        fn a_complete_topic_gives_no_alarm_whenever_the_scan_runs(
            changes in proptest::collection::vec(change(), 0..30),
            marks in [0..31_usize, 0..31],
        ) {
            let [settled, scan] = [marks[0].min(marks[1]), marks[0].max(marks[1])];
            let (mut tables, mut rows, mut records) = (Tables::new(), Tables::new(), Vec::new());
            for change in changes {
                records.push(apply(&mut tables, change));
                if records.len() <= scan {
                    rows.clone_from(&tables);
                }
            }
            for (key, outcome) in (0..).zip(compare(&rows, &records, settled)) {
                let expected = if rows.contains_key(&key) { Outcome::Equal } else { Outcome::Deleted };
                prop_assert_eq!(outcome, expected);
            }
        }

        #[test]
        fn lost_changes_show_as_in_a_consumers_copy(
            changes in proptest::collection::vec((change(), proptest::bool::weighted(0.8)), 0..30),
            recent in proptest::collection::vec(change(), 0..3),
        ) {
            let (mut rows, mut records) = (Tables::new(), Vec::new());
            for (change, arrives) in changes {
                records.extend(Some(apply(&mut rows, change)).filter(|_| arrives));
            }
            let settled = records.len();
            records.extend(recent.iter().map(|change| apply(&mut rows, *change)));
            let copies = copies(&records);
            for (key, outcome) in (0..).zip(compare(&rows, &records, settled)) {
                let (row, copy) = (rows.get(&key), copies[settled].get(&key));
                let is_touched = recent.iter().any(|change| match *change {
                    Change::Write(own, ..) | Change::Delete(own) => own == key,
                    Change::Truncate(table) => table == key / 3,
                });
                if is_touched {
                    let was_shown = copies[settled..].iter().any(|copy| copy.get(&key) == row);
                    prop_assert_eq!(matches!(outcome, Outcome::Equal | Outcome::Deleted), was_shown);
                    prop_assert!(was_shown || matches!(outcome, Outcome::NotJudged(_)));
                    continue;
                }
                let expected = match (row, copy) {
                    (None, None) => Outcome::Deleted,
                    (None, _) => Outcome::Extra,
                    (_, None) => {
                        prop_assert!(matches!(outcome, Outcome::Missing { .. }), "{:?}", outcome);
                        continue;
                    }
                    (Some(row), Some(copy)) => {
                        let differs = |at: &usize| ![row[*at], UNAVAILABLE].contains(&copy[*at]);
                        match Vec::from_iter((0..2).filter(differs).map(|at| at as u64)) {
                            fields if !fields.is_empty() => Outcome::Different(fields),
                            _ if row == copy => Outcome::Equal,
                            _ => Outcome::NotJudged(Reason::Unavailable),
                        }
                    }
                };
                prop_assert_eq!(outcome, expected);
            }
        }
    }

    #[test]
    fn a_column_that_one_side_lacks_hides_no_difference() {
        let other_columns = Outcome::NotJudged(Reason::OtherColumns);
        assert_eq!(judge(&present(&[5, NULL]), &present(&[5]), true), Outcome::Equal);
        assert_eq!(judge(&present(&[5, 6]), &present(&[5]), true), other_columns);
        assert_eq!(judge(&present(&[5]), &present(&[5, 6]), true), other_columns);
        assert_eq!(judge(&present(&[4, 6]), &present(&[5]), true), Outcome::Different(vec![0]));
        let document = State::Present { fields: vec![(0, 5), (1, NULL)], is_document: true };
        assert_eq!(judge(&document, &present(&[5]), true), Outcome::Different(vec![1]));
    }
}
