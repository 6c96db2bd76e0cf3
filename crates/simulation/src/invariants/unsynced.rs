//! Checks that each broker keeps track of the topics whose committed records it would lose in a power cut.

use super::{Invariant, Observation};

/// Checks that a topic is in a broker's on-disk list of unsynced topics while that broker's replica has committed
/// records that are not fsynced. After a crash, only this list tells the controller not to elect the replica.
#[derive(Debug)]
pub struct UnsyncedIsListed;

impl Invariant for UnsyncedIsListed {
    fn rule(&self) -> &'static str {
        "a raised durability counts only once the committed records are synced"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Unsynced { partition, broker, log, is_listed: false } = *observation
        else {
            return None;
        };
        let (synced, committed) = (log.durable_end, log.high_watermark);
        Some(format!(
            "{partition}: broker {broker} has synced {synced} of {committed}, and does not list the topic"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::PartitionView;
    use crate::machine::LedLog;
    use headwater_metadata::image::PartitionImage;
    use headwater_types::{BrokerId, EndOffset};

    #[test]
    fn a_topic_with_unsynced_committed_records_must_be_listed() {
        let state = PartitionImage::default();
        let log = LedLog { high_watermark: EndOffset(1), ..LedLog::default() };
        let broken = [true, false].map(|is_listed| {
            let (partition, broker) = (PartitionView::example(&state), BrokerId(1));
            UnsyncedIsListed
                .see(&Observation::Unsynced { partition, broker, log, is_listed })
                .is_some()
        });
        assert_eq!(broken, [false, true]);
    }
}
