//! Records the cuts of a recovering topic, and ends its recovery.
//!
//! A topic in the state `Recovering` keeps its failures until its cuts are recorded. Without failures it only waits for
//! its leaders to apply them.

use super::{check_record_size, emit, frozen, invalid, put_topic, read_only};
use crate::command::CommandError;
use crate::decide::{Emitter, check_item_count};
use crate::extension::{Cut, Mirror, MirrorState, MirrorTopic, Record};
use crate::record::Kind;
use headwater_types::TopicId;
use std::collections::BTreeMap;

pub(super) fn record(
    out: &mut Emitter,
    mirror: &Mirror,
    cuts: Vec<Cut>,
    shrinks_isr: bool,
) -> Result<(), CommandError> {
    check_item_count(cuts.len())?;
    let id = cuts.first().ok_or_else(|| invalid("The command has no cut."))?.partition.topic;
    let entry = read_only(out.image(), mirror, id)
        .filter(|entry| entry.state == MirrorState::Recovering && !entry.failures.is_empty())
        .ok_or_else(|| invalid("The topic no longer waits for a cut."))?;
    for cut in cuts {
        let index = cut.partition.partition;
        let topic = out.image().topic(id).filter(|_| cut.partition.topic == id);
        let old = topic.and_then(|topic| topic.partition(index));
        // A topic takes writes only after its epochs were raised. So if the epoch is the same, the saved tail is whole.
        let Some(old) = old.filter(|old| {
            old.leader.is_some() && old.leader_epoch.0.checked_add(1) == Some(cut.leader_epoch.0)
        }) else {
            let name = &entry.name;
            return Err(invalid(format!("The leader of {name}-{index} has changed meanwhile.")));
        };
        let mut new = old.with_next_partition_epoch();
        new.leader_epoch = cut.leader_epoch;
        if shrinks_isr {
            let leader = new.leader;
            let others = new.isr.drain(..).chain(new.elr.drain(..));
            new.former_isr.splice(..0, others.filter(|id| Some(*id) != leader));
            new.isr.extend(leader);
            new.last_known_elr.clear();
        }
        emit(out, &check_record_size(Record::Cut(cut))?)?;
        out.emit(Kind::Partition(new.to_record(id, index)))?;
    }
    put_topic(out, MirrorTopic { failures: BTreeMap::new(), ..entry })
}

pub(super) fn finish(out: &mut Emitter, mirror: &Mirror, id: TopicId) -> Result<(), CommandError> {
    match read_only(out.image(), mirror, id) {
        Some(entry) if entry.is_frozen() => frozen::release(out, mirror, entry),
        Some(entry) if entry.is_being_cut() => {
            put_topic(out, MirrorTopic { state: mirror.state, ..entry })
        }
        _ => Ok(()),
    }
}
