//! Tests compaction against a model, the list of all written records. The steps include segment rolls, crashes, policy
//! changes and further writes by existing producers.

use crate::common::*;
use crate::compaction::{
    NOW, RETENTION_MS, assert_gapless, batch, clean, compacted, contents, stamped,
};
use headwater_log::*;
use headwater_protocol::records::{BatchOptions, Codec};
use headwater_types::*;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug)]
enum Step {
    /// Appends one batch. Each key has a flag that says whether it gets a value or a tombstone.
    Append {
        keys: Vec<(u8, bool)>,
        codec: u8,
        producer: Option<u8>,
    },
    Roll,
    Sync,
    /// Compacts the log with a key map of `slots` entries. Stops after `steps` steps, or runs to completion if that is
    /// `None`.
    Compact {
        slots: usize,
        steps: Option<u8>,
    },
    Wait,
    ChangePolicy,
    /// A producer restarts with a new epoch or a new id.
    Restart {
        producer: u8,
        has_new_id: bool,
    },
    Stop,
    Kill,
    Crash {
        fates: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let keys = prop::collection::vec((0..12u8, prop::bool::weighted(0.8)), 1..5);
    prop_oneof![
        10 => (keys, 0..5u8, prop::option::of(0..3u8))
            .prop_map(|(keys, codec, producer)| Step::Append { keys, codec, producer }),
        3 => Just(Step::Roll),
        3 => Just(Step::Sync),
        5 => (prop_oneof![Just(16usize), Just(1000)], prop::option::of(0..9u8))
            .prop_map(|(slots, steps)| Step::Compact { slots, steps }),
        1 => Just(Step::Wait),
        1 => Just(Step::ChangePolicy),
        2 => (0..3u8, any::<bool>())
            .prop_map(|(producer, has_new_id)| Step::Restart { producer, has_new_id }),
        1 => Just(Step::Stop),
        1 => Just(Step::Kill),
        1 => any::<u64>().prop_map(|fates| Step::Crash { fates }),
    ]
}

#[derive(Clone, Copy, Default)]
struct Producer {
    /// How many times this producer has restarted. Each restart gives it a new producer id.
    lives: i64,
    epoch: i16,
    /// The producer's next sequence number.
    next: i32,
    /// Whether the producer bumps its epoch before its next append.
    has_new_epoch: bool,
}

impl Producer {
    fn id(self, number: u8) -> i64 {
        self.lives * 3 + i64::from(number)
    }
}

struct World {
    disk: MemoryDisk,
    log: Log,
    config: LogConfig,
    now_ms: i64,
    /// All records that were written and not lost in a crash, by offset: key, value, and for a tombstone the earliest
    /// time at which it may be removed.
    written: BTreeMap<i64, (String, Option<String>, Option<i64>)>,
    producers: BTreeMap<u8, Producer>,
}

impl World {
    fn new() -> Self {
        let config = LogConfig { segment_bytes: 1500, ..compacted() };
        let (disk, log) = new_log(config.clone());
        let (written, producers) = Default::default();
        Self { disk, log, config, now_ms: NOW, written, producers }
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Append { keys, codec, producer } => self.append(&keys, codec, producer),
            Step::Roll => self.log.roll(self.now_ms).unwrap(),
            Step::Sync => sync(&mut self.log, &self.disk),
            Step::Compact { slots, steps } => self.compact(slots, steps),
            Step::Wait => self.now_ms += 3000,
            Step::ChangePolicy => {
                self.config.cleanup_compact ^= true;
                self.log.set_config(Arc::new(self.config.clone()));
            }
            Step::Restart { producer, has_new_id } => {
                let producer = self.producers.entry(producer).or_default();
                match has_new_id {
                    true => {
                        *producer = Producer { lives: producer.lives + 1, ..Producer::default() }
                    }
                    false => producer.has_new_epoch = true,
                }
            }
            Step::Stop => {
                let closed = self.log.close_clean().unwrap();
                self.open(OpenKind::AfterCleanStop(closed));
            }
            Step::Kill => self.open(OpenKind::AfterCrash(self.known())),
            Step::Crash { mut fates } => {
                let known = self.known();
                self.disk = self.disk.crash(|_| {
                    fates = fates.rotate_left(7).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                    if fates >> 63 == 0 { Fate::Lost } else { Fate::Kept }
                });
                self.open(OpenKind::AfterCrash(known));
            }
        }
    }

    fn known(&self) -> Checkpointed {
        Checkpointed {
            recovery_point: self.log.recovery_point(),
            known_end: self.log.durable_end(),
            log_start: self.log.log_start(),
            cleaned_to: self.log.cleaned_to(),
        }
    }

    fn open(&mut self, kind: OpenKind) {
        self.log = open_on(&self.disk, self.config.clone(), kind).unwrap();
        assert_eq!(self.log.damage(), None);
        assert!(self.log.log_end() >= kind.checkpointed().known_end);
        let end = self.log.log_end().0;
        let lost = self.written.split_off(&end);
        let known = self.log.active_producers();
        for (number, producer) in &mut self.producers {
            let id = producer.id(*number);
            let found = known.iter().find(|one| one.producer.0 == id);
            let found = found.map_or((0, 0), |one| (one.epoch.0, one.last_sequence + 1));
            let expected = (producer.epoch, producer.next);
            assert!(found == expected || !lost.is_empty(), "{id}: {found:?}, not {expected:?}");
            (producer.epoch, producer.next) = found;
        }
    }

    fn append(&mut self, keys: &[(u8, bool)], codec: u8, producer: Option<u8>) {
        let end = self.log.log_end().0;
        let codec = Codec::from_bits(codec).unwrap();
        let records: Vec<(String, Option<String>)> = (end..)
            .zip(keys)
            .map(|(offset, (key, has_value))| {
                (format!("key {key}"), has_value.then(|| format!("value {offset}")))
            })
            .collect();
        let pairs: Vec<(&str, Option<&str>)> =
            records.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
        let mut options = BatchOptions::default();
        if let Some(number) = producer {
            let producer = self.producers.entry(number).or_default();
            // A producer that has not written yet has no epoch to bump.
            if std::mem::take(&mut producer.has_new_epoch) && producer.next > 0 {
                (producer.epoch, producer.next) = (producer.epoch + 1, 0);
            }
            options = stamped(producer.id(number), producer.epoch, producer.next);
            producer.next += keys.len() as i32;
        }
        options.compression = codec.into();
        let sent = vec![batch(&pairs, options)];
        let epoch = LeaderEpoch((end / 10) as i32);
        let options = AppendOptions::default();
        let appended = self.log.append_as_leader(sent, epoch, self.now_ms, options).unwrap();
        assert!(!appended.duplicate);
        for (offset, (key, value)) in (end..).zip(records) {
            self.written.insert(offset, (key, value, None));
        }
    }

    fn compact(&mut self, slots: usize, steps: Option<u8>) {
        let mut map = KeyMap::new(slots * 16, 0.9, [3, 4]);
        // A tombstone's `delete.retention.ms` period starts when compaction first sees it.
        for (_, _, gone_ms) in self.written.values_mut().filter(|(_, value, _)| value.is_none()) {
            gone_ms.get_or_insert(self.now_ms + RETENTION_MS as i64);
        }
        let Some(steps) = steps else {
            clean(&mut self.log, &mut map, self.now_ms).unwrap();
            return;
        };
        let begun = self.log.begin_cleaning(self.log.log_end(), self.now_ms).unwrap();
        let Some(mut cleaning) = begun else { return };
        for _ in 0..steps {
            if let CleaningStep::Ready { .. } = cleaning.step(&mut map, 1, self.now_ms).unwrap() {
                let taken = self.log.take_cleaned(&mut cleaning, self.now_ms).unwrap();
                if taken != Taken::More {
                    break;
                }
            }
        }
    }

    fn check(&self) {
        assert_gapless(&self.log);
        let found = contents(&self.log);
        let mut newest = BTreeMap::new();
        for (offset, (key, _, gone_ms)) in &self.written {
            newest.insert(key, (*offset, *gone_ms));
        }
        for (offset, key, value) in &found {
            let (written_key, written_value, _) = &self.written[offset];
            assert_eq!((key, value), (written_key, written_value), "at {offset}");
            // Once a key's newest record is removed, no older record of that key may appear.
            let is_there = found.iter().any(|(at, ..)| *at == newest[key].0);
            assert!(is_there, "{key} is back at {offset}");
        }
        for (key, (offset, gone_ms)) in newest {
            let is_there = found.iter().any(|(at, ..)| *at == offset);
            let may_go = gone_ms.is_some_and(|gone_ms| self.now_ms >= gone_ms);
            assert!(is_there || may_go, "the newest {key} is gone from {offset}");
        }
        let compacted: Vec<_> =
            found.iter().filter(|(offset, ..)| *offset < self.log.cleaned_to().0).collect();
        for (place, (offset, key, _)) in compacted.iter().enumerate() {
            let again = compacted[place + 1..].iter().find(|(_, other, _)| other == key);
            assert!(again.is_none(), "{key} is there twice, at {offset} and {again:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn compaction_keeps_the_newest_record_of_each_key_and_invents_none(
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut world = World::new();
        for step in steps {
            world.run(step);
            world.check();
        }
    }
}
