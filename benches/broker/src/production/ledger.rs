//! The schedule of a load, and the fate of each batch. It has no clock: times are given, and count from the start.

use anyhow::{Context, Result, ensure};
use headwater_types::SplitMix64;
use std::time::Duration;

/// Batches before this time are checked but not measured, because sessions and connections are still new.
pub const LEAD_IN: Duration = Duration::from_secs(2);

/// Every broker gets the same schedule.
const SEED: u64 = 1;

/// One batch. Its index in the ledger is the key of its records.
pub struct Entry {
    pub due: Duration,
    pub producer: usize,
    pub partition: usize,
    /// Set when the batch is sent.
    pub checksum: u32,
    acknowledged: Option<Sighting>,
    read: Option<Sighting>,
}

/// When a broker has named a batch, and with which base offset.
#[derive(Clone, Copy)]
pub struct Sighting {
    pub time: Duration,
    pub offset: i64,
}

/// All batches of a load, in the order in which they are due.
pub struct Ledger {
    entries: Vec<Entry>,
    end: Duration,
    /// Acknowledgements and reads that are still missing.
    missing: usize,
}

/// The measured part of a load.
pub struct Outcome {
    /// The batches that were acknowledged and read in that time, as a share of those that were due.
    pub reached: f64,
    /// The latencies of all batches, sorted.
    pub produce: Vec<Duration>,
    pub end_to_end: Vec<Duration>,
}

impl Ledger {
    /// Draws each batch's time, producer and partition independently, so the arrivals are a Poisson process.
    pub fn new(per_second: f64, measured: Duration, producers: usize, partitions: usize) -> Self {
        let (mut random, end) = (SplitMix64::new(SEED), LEAD_IN + measured);
        let mut below = |bound: usize| (random.draw() % bound as u64) as usize;
        let count = (per_second * end.as_secs_f64()) as usize;
        let mut times: Vec<usize> = (0..count).map(|_| below(end.as_micros() as usize)).collect();
        times.sort_unstable();
        let entry = |micros: usize| Entry {
            due: Duration::from_micros(micros as u64),
            producer: below(producers),
            partition: below(partitions),
            checksum: 0,
            acknowledged: None,
            read: None,
        };
        Self { entries: times.into_iter().map(entry).collect(), end, missing: 2 * count }
    }

    pub fn entry(&mut self, key: usize) -> Option<&mut Entry> {
        self.entries.get_mut(key)
    }

    /// Whether every batch was acknowledged and read.
    pub fn is_complete(&self) -> bool {
        self.missing == 0
    }

    pub fn acknowledge(&mut self, key: usize, sighting: Sighting) -> Result<()> {
        self.entry(key).context("a scheduled batch")?.acknowledged = Some(sighting);
        self.missing -= 1;
        Ok(())
    }

    pub fn read(
        &mut self,
        key: usize,
        partition: usize,
        checksum: u32,
        sighting: Sighting,
    ) -> Result<()> {
        let entry =
            self.entry(key).filter(|it| it.partition == partition && it.checksum == checksum);
        let entry = entry
            .with_context(|| format!("partition {partition} holds a batch that nobody sent"))?;
        ensure!(
            entry.read.replace(sighting).is_none(),
            "partition {partition} holds a batch twice"
        );
        self.missing -= 1;
        Ok(())
    }

    /// Checks that every batch was read at the offset of its acknowledgement.
    pub fn finish(self) -> Result<Outcome> {
        let (mut produce, mut end_to_end, mut in_time) = (Vec::new(), Vec::new(), 0_u32);
        for Entry { due, partition, acknowledged, read, .. } in self.entries {
            let acknowledged = acknowledged.context("a batch was never acknowledged")?;
            let read = read.filter(|read| read.offset == acknowledged.offset).with_context(|| {
                format!("offset {} of partition {partition} was acknowledged, but its batch was not read there", acknowledged.offset)
            })?;
            in_time += u32::from((LEAD_IN..self.end).contains(&read.time.max(acknowledged.time)));
            if due >= LEAD_IN {
                produce.push(acknowledged.time.saturating_sub(due));
                end_to_end.push(read.time.saturating_sub(due));
            }
        }
        produce.sort_unstable();
        end_to_end.sort_unstable();
        Ok(Outcome { reached: f64::from(in_time) / produce.len() as f64, produce, end_to_end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger() -> Ledger {
        Ledger::new(100.0, Duration::from_secs(2), 1, 1)
    }

    #[test]
    fn a_stall_counts_for_every_batch_that_was_due_in_it() {
        let mut ledger = ledger();
        let (stall, over) = (Duration::from_secs(3), Duration::from_secs(5));
        for key in 0..400 {
            assert!(!ledger.is_complete());
            let due = ledger.entry(key).unwrap().due;
            let sighting =
                Sighting { time: if due < stall { due } else { over }, offset: key as i64 };
            ledger.acknowledge(key, sighting).unwrap();
            ledger.read(key, 0, 0, sighting).unwrap();
        }
        assert!(ledger.is_complete());
        let Outcome { reached, produce, end_to_end } = ledger.finish().unwrap();
        let prompt = produce.iter().filter(|latency| latency.is_zero()).count();
        assert_eq!(reached, prompt as f64 / produce.len() as f64);
        assert!((0.4..0.6).contains(&reached), "{reached}");
        assert!(produce[prompt] >= Duration::from_secs(1));
        assert_eq!(produce, end_to_end);
    }

    #[test]
    fn a_batch_that_is_lost_moved_changed_or_repeated_is_an_error() {
        let at = |offset| Sighting { time: LEAD_IN, offset };
        let [mut lost, mut moved] = [ledger(), ledger()];
        assert!(moved.read(0, 0, 1, at(6)).is_err(), "another checksum");
        assert!(moved.read(0, 1, 0, at(6)).is_err(), "another partition");
        moved.read(0, 0, 0, at(6)).unwrap();
        assert!(moved.read(0, 0, 0, at(7)).is_err(), "a repeat");
        lost.acknowledge(0, at(5)).unwrap();
        moved.acknowledge(0, at(5)).unwrap();
        for ledger in [lost, moved] {
            assert!(ledger.finish().err().unwrap().to_string().contains("was not read there"));
        }
    }
}
