//! The data files of the current snapshot that are known to be missing or damaged.

use crate::fence::with_checksum;
use std::collections::BTreeSet;

/// Further files are only counted.
const NAMES_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Damage {
    pub names: BTreeSet<String>,
    unnamed: usize,
}

impl Damage {
    pub fn add(&mut self, location: &str) {
        if self.names.len() < NAMES_MAX {
            self.names.insert(location.to_owned());
        } else if !self.names.contains(location) {
            self.unnamed += 1;
        }
    }

    /// Adds the finds of a merge. The files without a name here may be the same ones.
    pub fn include(&mut self, other: &Self) {
        let count = self.count().max(other.count());
        other.names.iter().for_each(|it| self.add(it));
        self.unnamed = count.saturating_sub(self.names.len());
    }

    pub fn count(&self) -> usize {
        self.names.len() + self.unnamed
    }

    pub fn warning(&self, topic: &str) -> Option<String> {
        let name = self.names.first()?;
        let files = match self.count() {
            1 => format!("the data file {name} is"),
            count => format!("{count} data files, such as {name}, are"),
        };
        Some(format!(
            "{files} missing or damaged, so queries fail: run `headwater iceberg verify {topic}`"
        ))
    }
}

pub(super) fn is_intact(location: &str, content: &[u8]) -> bool {
    with_checksum(location, content) == location
}
