//! Computes a query's results from all its rows at once. It shares no code with the product.

use super::case::{Case, Kind::*, Row};
use std::collections::{BTreeMap, BTreeSet};

/// The columns A, B and C.
pub type Output = [Option<i64>; 3];

pub fn results(case: &Case, rows: &[Row]) -> Vec<Output> {
    // Rows with this time or a later one may still come.
    let open = rows.iter().map(|it| it.time).max().unwrap() - case.grace;
    let (lefts, rights): (Vec<Row>, Vec<Row>) = rows.iter().partition(|it| it.side == 0);
    let pairs = lefts.iter().flat_map(|l| rights.iter().map(move |r| (l, r)));
    let pairs = Vec::from_iter(pairs.filter(|(l, r)| {
        l.key == r.key && (l.time - case.size..=l.time + case.after).contains(&r.time)
    }));
    let is_alone = |row: &&Row| {
        row.time + [case.after, case.size][row.side] < open
            && pairs.iter().all(|(l, r)| row.id != l.id && row.id != r.id)
    };
    let inner = pairs.iter().map(|(l, r)| [Some(l.id), Some(r.id), None]);
    let left = lefts.iter().filter(is_alone).map(|l| [Some(l.id), None, None]);
    let right = rights.iter().filter(is_alone).map(|r| [None, Some(r.id), None]);
    match case.kind {
        Tumbling | Hopping | Session | Sliding => aggregate(case, rows.iter().copied(), open),
        InnerJoin => inner.collect(),
        LeftJoin => inner.chain(left).collect(),
        OuterJoin => inner.chain(left).chain(right).collect(),
        TableJoin => Vec::from_iter(lefts.iter().map(|l| {
            let version = rights.iter().rfind(|r| r.key == l.key && r.time < l.time);
            [Some(l.id), version.map(|r| r.id), None]
        })),
        Latest => {
            by_key(rows.iter().filter(|it| it.id < 100).map(|it| Row { key: it.group(), ..*it }))
                .map(|all| [all[0].id, all.len() as i64, all[all.len() - 1].id].map(Some))
                .collect()
        }
        TwoRepartitions => {
            let joined =
                pairs.iter().map(|(l, r)| Row { key: l.group(), time: l.time.max(r.time), ..**r });
            aggregate(case, joined, open)
        }
    }
}

fn by_key(rows: impl Iterator<Item = Row>) -> impl Iterator<Item = Vec<Row>> {
    let mut groups = BTreeMap::<i64, Vec<Row>>::new();
    rows.for_each(|row| groups.entry(row.key).or_default().push(row));
    groups.into_values()
}

fn aggregate(case: &Case, rows: impl Iterator<Item = Row>, open: i64) -> Vec<Output> {
    let mut results = Vec::new();
    for rows in by_key(rows) {
        for (first, last) in windows(case, rows.iter().map(|it| it.time).collect()) {
            let inside = rows.iter().filter(|it| (first..=last).contains(&it.time));
            let (count, sum) = inside.fold((0, 0), |(count, sum), it| (count + 1, sum + it.id));
            if count > 0 && (!case.is_final || last < open) {
                results.push([first, count, sum].map(Some));
            }
        }
    }
    results
}

/// The start of each window, and the last time that would fall into it.
fn windows(&Case { kind, size, advance, .. }: &Case, mut times: Vec<i64>) -> BTreeSet<(i64, i64)> {
    times.sort_unstable();
    match kind {
        Session => times
            .chunk_by(|a, b| b - a <= size)
            .map(|it| (it[0], it[it.len() - 1] + size))
            .collect(),
        Sliding => {
            times.iter().flat_map(|it| [it - size, it + 1]).map(|it| (it, it + size)).collect()
        }
        _ => {
            let numbers = times.iter().flat_map(|it| (it - size) / advance..=it / advance);
            numbers.map(|it| (it * advance, it * advance + size - 1)).collect()
        }
    }
}
