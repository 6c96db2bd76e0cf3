//! The join of two streams in a window.
//!
//! Each side keeps its records in a window store. A left or outer join also keeps the records
//! without a partner in a third store, by time, and emits them after their window has closed.

use super::formats::{list_items, push_to_list};
use crate::data::{Reader, fill, split_time};
use crate::error::{Flow, TaskError};
use crate::graph::wrong_type;
use crate::task::{Cx, Update};

/// After a search has passed more open windows than this, a late record does not bring the next
/// search forward. Java limits this cost by the wall clock instead.
const CHEAP_SEARCH_ROWS_MAX: usize = 1_024;

/// The timestamp and the sequence number follow the key in a side's store.
const ROW_SUFFIX_BYTES: usize = size_of::<i64>() + size_of::<i32>();

/// The numbers are those in the changelog.
#[derive(Clone, Copy, PartialEq)]
pub enum Side {
    Right = 0,
    Left = 1,
}

#[derive(Clone, Copy, PartialEq)]
pub enum JoinKind {
    Inner,
    Left,
    Outer,
}

impl JoinKind {
    /// A record of this side gives a result without a partner.
    pub fn keeps(self, side: Side) -> bool {
        self == Self::Outer || (self, side) == (Self::Left, Side::Left)
    }
}

/// A result that the typed caller builds and forwards.
#[derive(Clone, Copy)]
pub enum Match<'a> {
    /// The current record with this partner.
    Current(Option<&'a [u8]>),
    /// An earlier record that has found no partner.
    Alone { side: Side, key: &'a [u8], value: &'a [u8] },
}

type Forward<'a> = &'a dyn Fn(&mut Cx<'_>, Match<'_>) -> Flow;

#[derive(Clone, Copy)]
pub struct StreamJoin {
    pub kind: JoinKind,
    pub before: i64,
    pub after: i64,
    pub grace: i64,
    pub left_store: usize,
    pub right_store: usize,
    pub alone_store: Option<usize>,
}

/// The state that both sides share.
#[derive(Clone, Copy)]
struct Times {
    stream: i64,
    /// The next search runs when the window of this timestamp has closed.
    search: i64,
    search_min: i64,
    /// For the longer and the shorter reach: no record without a partner is older.
    oldest: [i64; 2],
}

impl StreamJoin {
    /// Runs in the node that merges both sides.
    pub fn process(
        &self,
        cx: &mut Cx<'_>,
        side: Side,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        forward: Forward<'_>,
    ) -> Flow {
        self.check(cx, side, key, value)?;
        let time = cx.time;
        let times = self.times(cx)?;
        times.stream = times.stream.max(time);
        let stream_time = times.stream;
        match (key, value) {
            (Some(key), Some(value)) => {
                if let Some(store) = self.alone_store.filter(|_| time == stream_time) {
                    match cx.state.has_full_grace {
                        true => self.emit_all_closed(cx, store, forward)?,
                        false => self.emit_closed(cx, store, side, forward)?,
                    }
                }
                if !self.find_partners(cx, side, key, forward)? && self.kind.keeps(side) {
                    let wait =
                        self.reach(side) + if cx.state.has_full_grace { self.grace } else { 0 };
                    match self.alone_store {
                        Some(store) if time.saturating_add(wait) >= stream_time => {
                            self.keep_alone(cx, store, side, key, value)?
                        }
                        _ => cx.guard(&mut |cx| forward(cx, Match::Current(None)))?,
                    }
                }
            }
            (None, Some(_)) if self.kind.keeps(side) => forward(cx, Match::Current(None))?,
            _ => cx.drop_record()?,
        }
        let Some(key) = key else { return Ok(()) };
        let store = self.store(side);
        let sequence = (cx.marks(store).now.counter as i32).wrapping_add(1) & i32::MAX;
        cx.with_buffers(|cx, [row]| {
            cx.put(store, fill(row, &[key, &time.to_be_bytes(), &sequence.to_be_bytes()]), value)
        })
    }

    fn store(&self, side: Side) -> usize {
        if side == Side::Left { self.left_store } else { self.right_store }
    }

    /// A partner may be this much newer than a record of the side.
    fn reach(&self, side: Side) -> i64 {
        if side == Side::Left { self.after } else { self.before }
    }

    /// A record that a changelog rejects must join nothing, and close no window.
    fn check(&self, cx: &mut Cx<'_>, side: Side, key: Option<&[u8]>, new: Option<&[u8]>) -> Flow {
        self.alone_store.map_or(Ok(()), |store| cx.check_time(store))?;
        cx.with_buffers(|cx, [row]| {
            let row = fill(row, &[key.unwrap_or_default(), &[0; ROW_SUFFIX_BYTES]]);
            let (new, timestamp) = (key.and(new), cx.time);
            cx.check_update(self.store(side), Update { key: row, new, old: None, timestamp })
        })
    }

    fn times<'c>(&self, cx: &'c mut Cx<'_>) -> Flow<&'c mut Times> {
        if cx.slot().is_none() {
            let stream =
                cx.marks(self.left_store).now.newest.max(cx.marks(self.right_store).now.newest);
            let mut search = i64::MAX;
            if let Some(store) = self.alone_store {
                cx.scan(store, &[], None, &mut |_, row, _| {
                    search = parse_alone(row)?.0;
                    Ok(false)
                })?;
            }
            *cx.slot() =
                Some(Box::new(Times { stream, search, search_min: 0, oldest: [search; 2] }));
        }
        cx.slot().as_mut().and_then(|slot| slot.downcast_mut()).ok_or_else(wrong_type)
    }

    fn find_partners(
        &self,
        cx: &mut Cx<'_>,
        side: Side,
        key: &[u8],
        forward: Forward<'_>,
    ) -> Flow<bool> {
        let other = if side == Side::Left { Side::Right } else { Side::Left };
        let times = cx.time - self.reach(other)..=cx.time.saturating_add(self.reach(side));
        if *times.start()
            < self.times(cx)?.stream.saturating_sub(self.before + self.after + self.grace)
        {
            // Some of its partners may have expired.
            cx.report_late();
        }
        let mut found = false;
        cx.windows(self.store(other), key, times, &mut |cx, partner| {
            found = true;
            if let Some(store) = self.alone_store.filter(|_| self.kind.keeps(other)) {
                cx.with_buffers(|cx, [row, list]| {
                    let row = fill(row, &[&partner.start.to_be_bytes(), &[other as u8], key]);
                    cx.get(store, row, list)?.map_or(Ok(()), |_| cx.put(store, row, None))
                })?;
            }
            cx.at(cx.time.max(partner.start))
                .guard(&mut |cx| forward(cx, Match::Current(Some(partner.value))))
        })?;
        Ok(found)
    }

    fn keep_alone(
        &self,
        cx: &mut Cx<'_>,
        store: usize,
        side: Side,
        key: &[u8],
        value: &[u8],
    ) -> Flow {
        let time = cx.time;
        let times = self.times(cx)?;
        times.search = times.search.min(time.max(times.search_min));
        times.oldest = times.oldest.map(|oldest| oldest.min(time));
        let oldest = &mut cx.marks(store).oldest;
        *oldest = time.min(*oldest);
        cx.with_buffers(|cx, [row, list]| {
            let row = fill(row, &[&time.to_be_bytes(), &[side as u8], key]);
            cx.get(store, row, list)?;
            push_to_list(list, side as u8, value);
            cx.put(store, row, Some(list))
        })
    }

    /// Emits each record without a partner as soon as its window has closed, the oldest first.
    fn emit_all_closed(&self, cx: &mut Cx<'_>, store: usize, forward: Forward<'_>) -> Flow {
        let Times { stream, mut oldest, .. } = *self.times(cx)?;
        let reaches = [self.before.max(self.after), self.before.min(self.after)];
        for (reach, oldest) in reaches.into_iter().zip(&mut oldest) {
            let open = stream.saturating_sub(reach + self.grace);
            if *oldest >= open {
                continue;
            }
            let from = std::mem::replace(oldest, open).to_be_bytes();
            cx.scan(store, &from, Some(&open.to_be_bytes()), &mut |cx, row, list| {
                if self.reach(parse_alone(row)?.1) <= reach {
                    let values = split_time(list).and_then(|(list, _)| list_items(list));
                    for value in values.map_err(TaskError::bad_state)? {
                        emit_alone(cx, row, value.map_err(TaskError::bad_state)?, forward)?;
                    }
                    cx.put(store, row, None)?;
                }
                Ok(true)
            })?;
        }
        self.times(cx)?.oldest = oldest;
        Ok(())
    }

    /// Emits records without a partner whose windows have closed. It can leave some for later.
    ///
    /// As in Java, the search goes on until it has met an open window of each side, and the next
    /// search waits for the last record that it has seen.
    fn emit_closed(&self, cx: &mut Cx<'_>, store: usize, side: Side, forward: Forward<'_>) -> Flow {
        let Times { stream, search, .. } = *self.times(cx)?;
        let is_open = |time: i64, side| {
            time.saturating_add(self.reach(side)).saturating_add(self.grace) >= stream
        };
        if is_open(search, side) {
            return Ok(());
        }
        let (mut search, mut oldest, mut lefts, mut rights) = (i64::MAX, i64::MAX, 0, 0);
        let from = cx.marks(store).oldest.to_be_bytes();
        cx.scan(store, &from, None, &mut |cx, row, list| {
            let (time, side, _) = parse_alone(row)?;
            search = time;
            let values = split_time(list).and_then(|(list, _)| list_items(list));
            for value in values.map_err(TaskError::bad_state)? {
                if lefts > 0 && rights > 0 {
                    return Ok(false);
                }
                if is_open(time, side) {
                    oldest = oldest.min(time);
                    *if side == Side::Left { &mut lefts } else { &mut rights } += 1;
                } else {
                    emit_alone(cx, row, value.map_err(TaskError::bad_state)?, forward)?;
                }
            }
            if !is_open(time, side) {
                cx.put(store, row, None)?;
            }
            Ok(true)
        })?;
        cx.marks(store).oldest = oldest;
        let search_min = if lefts + rights > CHEAP_SEARCH_ROWS_MAX { search } else { 0 };
        *self.times(cx)? = Times { stream, search, search_min, oldest: [oldest; 2] };
        Ok(())
    }
}

fn emit_alone(cx: &mut Cx<'_>, row: &[u8], value: &[u8], forward: Forward<'_>) -> Flow {
    let (time, side, key) = parse_alone(row)?;
    let mut cx = cx.at(time);
    // A dead letter must hold this record, not the one that closed the window.
    (cx.origin.record.key, cx.origin.record.value) = (Some(key), Some(value));
    cx.guard(&mut |cx| forward(cx, Match::Alone { side, key, value }))
}

fn parse_alone(row: &[u8]) -> Flow<(i64, Side, &[u8])> {
    let mut reader = Reader(row);
    let [time @ .., side] = reader.array::<9>().map_err(TaskError::bad_state)?;
    Ok((
        i64::from_be_bytes(time).max(0),
        if side == Side::Left as u8 { Side::Left } else { Side::Right },
        reader.0,
    ))
}
