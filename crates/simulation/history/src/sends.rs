//! Compares each producer's send order with the order of its values in the log.

use crate::anomaly::{Anomaly, Kind};
use crate::history::{Event, Row, SendRow, slice};
use crate::log::{Log, NONE, SendFacts};
use crate::operation::{End, Key, OperationId, Process};
use crate::report::Report;
use std::collections::BTreeMap;

/// Follows every producer through the history.
pub(crate) fn check(log: &Log<'_>, report: &mut Report) {
    let mut latest: BTreeMap<(Process, Key), Latest> = BTreeMap::new();
    let mut firsts: Vec<(Key, Standing)> = Vec::new();
    for event in &log.history.events {
        match *event {
            Event::Invoke(id) => {
                let Some(row) = log.history.row(id).filter(|row| !row.sends.is_empty()) else {
                    continue;
                };
                if row.end == End::Fail {
                    continue;
                }
                firsts.clear();
                let lasts = inside(log, row, id, &mut firsts, report);
                for ((key, first), last) in firsts.iter().zip(lasts) {
                    let place = (row.process, *key);
                    if let Some(before) = latest.get(&place) {
                        compare(log, *key, before, row, first, report);
                    }
                    latest.insert(place, Latest::of(row, last));
                }
            }
            Event::Crash(process) => {
                let all = (process, Key(0))..=(process, Key(u32::MAX));
                latest.range_mut(all).for_each(|(_, latest)| latest.idempotent = false);
            }
            _ => {}
        }
    }
}

/// A send whose value has a position in the log.
#[derive(Clone, Copy)]
struct Standing {
    send: SendRow,
    /// The rank of the value's first occurrence.
    first: u32,
    /// The rank of the acknowledged offset, or `first` if there is none.
    told: u32,
    was_told: bool,
}

impl Standing {
    fn of(send: &SendRow, facts: &SendFacts) -> Option<Self> {
        let was_told = facts.told_rank != NONE;
        let told = if was_told { facts.told_rank } else { facts.first_rank };
        (facts.first_rank != NONE).then_some(Self {
            send: *send,
            first: facts.first_rank,
            told,
            was_told,
        })
    }
}

/// The latest send of a process to a key.
struct Latest {
    standing: Standing,
    idempotent: bool,
    /// When it was acknowledged.
    acknowledged_at: Option<u64>,
}

impl Latest {
    fn of(row: &Row, standing: Standing) -> Self {
        let acknowledged = row.end == End::Ok && standing.was_told;
        Self {
            standing,
            idempotent: row.flags.idempotent,
            acknowledged_at: acknowledged.then_some(row.completed_at),
        }
    }
}

fn compare(
    log: &Log<'_>,
    key: Key,
    before: &Latest,
    row: &Row,
    later: &Standing,
    report: &mut Report,
) {
    let earlier = &before.standing;
    if later.first > earlier.told {
        return;
    }
    // Damage destroyed the earlier value, and the later send reused the lost offsets.
    if log.is_damaged(key, log.offset_of(earlier.told), earlier.send.operation) {
        return;
    }
    let kept = before.idempotent && row.flags.idempotent;
    let after_answer = before.acknowledged_at.is_some_and(|at| at < row.invoked_at);
    report.met(Kind::NonmonotonicSend, !kept && !after_answer, || {
        let told = |standing: &Standing, rank| {
            let offset = log.offset_of(rank).unwrap_or_default();
            (standing.send.operation, standing.send.value, offset)
        };
        let (earlier, later) = (told(earlier, earlier.told), told(later, later.first));
        Anomaly::NonmonotonicSend { key, earlier, later }
    });
}

/// Checks the order of the sends within one operation. Adds each key's first send to `firsts`, and returns each key's
/// last send.
fn inside(
    log: &Log<'_>,
    row: &Row,
    operation: OperationId,
    firsts: &mut Vec<(Key, Standing)>,
    report: &mut Report,
) -> Vec<Standing> {
    let mut lasts: Vec<Standing> = Vec::new();
    let sends = slice(&log.history.sends, &row.sends).iter();
    for (send, facts) in sends.zip(slice(&log.sends, &row.sends)) {
        let Some(standing) = Standing::of(send, facts) else { continue };
        let known = firsts.iter().position(|(key, _)| *key == send.key);
        let Some(last) = known.and_then(|known| lasts.get_mut(known)) else {
            firsts.push((send.key, standing));
            lasts.push(standing);
            continue;
        };
        let (earlier, later) = (*last, standing);
        *last = standing;
        if later.told <= earlier.told {
            report.met(Kind::InternalNonmonotonicSend, !row.flags.idempotent, || {
                let told = |standing: &Standing| {
                    (standing.send.value, log.offset_of(standing.told).unwrap_or_default())
                };
                let (earlier, later) = (told(&earlier), told(&later));
                Anomaly::InternalNonmonotonicSend { key: send.key, operation, earlier, later }
            });
        } else if later.told > earlier.told + 1 {
            report.met_legally(Kind::InternalSendSkip);
        }
    }
    lasts
}
