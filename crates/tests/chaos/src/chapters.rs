//! What the broker is loaded with while it is killed: a run is made of chapters, each with a topic
//! of another kind.

use anyhow::{Result, bail};

/// Record keys of a compacted topic. It divides [`super::book::VALUES_EACH`], so that all producers
/// write to the same ones.
pub const RECORD_KEYS: u64 = 1000;

/// What a topic keeps of what is written to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    All,
    /// The front may be gone: retention, or somebody who deletes records, is at work.
    Newest,
    /// It is compacted.
    LastOfEachKey,
}

/// A topic, and how it is loaded.
#[derive(Clone, Debug)]
pub struct Chapter {
    pub name: &'static str,
    pub partitions: i32,
    pub value_bytes: usize,
    /// Records a second, of each loader.
    pub per_second: u32,
    pub configs: &'static [&'static str],
    pub kept: Kept,
    /// Half way through the topic is deleted and created anew, with a kill after each.
    pub recreated: bool,
}

const BASE: Chapter = Chapter {
    name: "one",
    partitions: 1,
    value_bytes: 100,
    per_second: 15_000,
    configs: &[],
    kept: Kept::All,
    recreated: false,
};

const CHAPTERS: [Chapter; 8] = [
    BASE,
    Chapter { name: "twenty", partitions: 20, ..BASE },
    Chapter { name: "many", partitions: 300, ..BASE },
    // Segments of the least size, so that every round rolls.
    Chapter {
        name: "rolled",
        partitions: 3,
        value_bytes: 2000,
        per_second: 4000,
        configs: &["segment.bytes=1048576", "index.interval.bytes=512"],
        ..BASE
    },
    Chapter {
        name: "retention",
        partitions: 3,
        value_bytes: 2000,
        per_second: 4000,
        configs: &["segment.bytes=1048576", "retention.bytes=2097152", "file.delete.delay.ms=100"],
        kept: Kept::Newest,
        ..BASE
    },
    Chapter {
        name: "compacted",
        partitions: 3,
        value_bytes: 2000,
        per_second: 4000,
        configs: &[
            "cleanup.policy=compact",
            "segment.bytes=1048576",
            "min.cleanable.dirty.ratio=0.01",
            "file.delete.delay.ms=100",
        ],
        kept: Kept::LastOfEachKey,
        ..BASE
    },
    // Appends so large that they go past the journal.
    Chapter { name: "large", partitions: 2, value_bytes: 140_000, per_second: 100, ..BASE },
    Chapter { name: "recreated", partitions: 20, recreated: true, ..BASE },
];

/// What is asked for of the chapters.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// Only the one with this name.
    pub only: Option<String>,
    /// For each of them, instead of its own number.
    pub partitions: Option<i32>,
    /// Of the usual number of records a second.
    pub load_percent: Option<u32>,
}

impl Choice {
    /// The chapters.
    ///
    /// # Errors
    ///
    /// None has the name.
    pub fn chapters(&self) -> Result<Vec<Chapter>> {
        let mut chapters = CHAPTERS.to_vec();
        if let Some(only) = &self.only {
            chapters.retain(|chapter| chapter.name == only);
            if chapters.is_empty() {
                let names = CHAPTERS.map(|chapter| chapter.name);
                bail!("no chapter `{only}`; there are {}", names.join(", "));
            }
        }
        if let Some(partitions) = self.partitions {
            chapters.iter_mut().for_each(|chapter| chapter.partitions = partitions);
        }
        if let Some(percent) = self.load_percent {
            for chapter in &mut chapters {
                chapter.per_second = chapter.per_second.saturating_mul(percent) / 100;
            }
        }
        Ok(chapters)
    }
}
