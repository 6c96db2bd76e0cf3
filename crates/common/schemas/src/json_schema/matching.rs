//! Pairs as many of the writer's branches as possible with different branches of the reader.

use std::collections::{BTreeMap, VecDeque};

use super::model::Link;

/// Returns the reader's branch for each of the writer's that has one, by their positions.
///
/// `reads` is costly, so the search first tries the branch that is written alike and the branch
/// at the same position. It then grows the matching along augmenting paths. `reads` returns `None`
/// to end the search.
pub(super) fn maximum(
    writers: &[Link],
    readers: &[Link],
    mut reads: impl FnMut(Link, Link) -> Option<bool>,
) -> Option<BTreeMap<usize, usize>> {
    let mut reader_of = BTreeMap::new();
    let mut writer_of = BTreeMap::new();
    let alike: BTreeMap<_, _> = readers.iter().map(|link| link.fingerprint).zip(0..).collect();
    let twins =
        (0..).zip(writers).filter_map(|(w, link)| Some((w, *alike.get(&link.fingerprint)?)));
    for (w, r) in twins.chain((0..writers.len().min(readers.len())).map(|at| (at, at))) {
        let free = !reader_of.contains_key(&w) && !writer_of.contains_key(&r);
        if free && reads(*writers.get(w)?, *readers.get(r)?)? {
            reader_of.insert(w, r);
            writer_of.insert(r, w);
        }
    }
    for start in 0..writers.len() {
        if reader_of.contains_key(&start) || writer_of.len() == readers.len() {
            continue;
        }
        let mut reached_from = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        let mut end = None;
        while let (None, Some(w)) = (end, queue.pop_front()) {
            // The whole row is asked for, so that the solver decides it in one round.
            for (r, reader) in readers.iter().enumerate() {
                if reads(*writers.get(w)?, *reader)? && !reached_from.contains_key(&r) {
                    reached_from.insert(r, w);
                    match writer_of.get(&r) {
                        Some(rival) => queue.push_back(*rival),
                        None => end = end.or(Some(r)),
                    }
                }
            }
        }
        while let Some(r) = end {
            let w = *reached_from.get(&r)?;
            writer_of.insert(r, w);
            end = reader_of.insert(w, r);
        }
    }
    Some(reader_of)
}
