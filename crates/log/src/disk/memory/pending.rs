//! The changes that a crash may undo, indexed by the sync that would make them durable.
//!
//! Segment files are rarely synced when the journal makes their appends durable, so their unsynced changes pile up. The
//! index lets a sync of one file skip the changes of all other files.

use super::effect::PendingEffect;
use super::image::Node;
use std::collections::{BTreeMap, BTreeSet};

/// Pending effects, numbered in the order in which they happened.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingEffects {
    next: u64,
    /// The effects that a file sync makes durable, by file and in order.
    by_file: BTreeMap<u64, Vec<(u64, PendingEffect)>>,
    /// The effects that a directory sync makes durable.
    name_changes: BTreeMap<u64, PendingEffect>,
    /// An index of `name_changes` by directory. A rename may belong to two directories.
    by_dir: BTreeMap<u64, BTreeSet<u64>>,
}

impl PendingEffects {
    pub fn push(&mut self, effect: PendingEffect) {
        let number = self.next;
        self.next += 1;
        match effect.file() {
            Some(file) => self.by_file.entry(file).or_default().push((number, effect)),
            None => {
                for dir in effect.dirs() {
                    self.by_dir.entry(dir).or_default().insert(number);
                }
                self.name_changes.insert(number, effect);
            }
        }
    }

    /// Removes and returns the pending changes that an fsync of `file` makes durable, oldest first.
    pub fn take_of_file(&mut self, file: u64) -> impl Iterator<Item = PendingEffect> + use<> {
        self.by_file.remove(&file).into_iter().flatten().map(|(_, effect)| effect)
    }

    /// Removes and returns the pending changes that an fsync of `dir` makes durable, oldest first.
    pub fn take_of_dir(&mut self, dir: u64) -> Vec<PendingEffect> {
        let numbers = self.by_dir.remove(&dir).unwrap_or_default();
        numbers.into_iter().filter_map(|number| self.take_name(number)).collect()
    }

    fn take_name(&mut self, number: u64) -> Option<PendingEffect> {
        let effect = self.name_changes.remove(&number)?;
        for dir in effect.dirs() {
            if let Some(numbers) = self.by_dir.get_mut(&dir) {
                numbers.remove(&number);
                if numbers.is_empty() {
                    self.by_dir.remove(&dir);
                }
            }
        }
        Some(effect)
    }

    /// The unsynced changes to a file's content, oldest first.
    pub fn of_file_mut(&mut self, file: u64) -> impl Iterator<Item = &mut PendingEffect> {
        self.by_file.get_mut(&file).into_iter().flatten().map(|(_, effect)| effect)
    }

    /// Returns the unsynced creations, renames and removals of directory entries, oldest first.
    pub fn name_changes(&self) -> impl Iterator<Item = &PendingEffect> {
        self.name_changes.values()
    }

    pub fn name_count(&self) -> usize {
        self.name_changes.len()
    }

    /// Keeps only the effects on files and directories that `is_wanted` accepts.
    pub fn retain(&mut self, is_wanted: impl Fn(Node) -> bool) {
        self.by_file.retain(|file, _| is_wanted(Node::File(*file)));
        let concerns =
            |effect: &PendingEffect| effect.dirs().any(|dir| is_wanted(Node::Folder(dir)));
        let unwanted: Vec<u64> = self
            .name_changes
            .iter()
            .filter(|(_, effect)| !concerns(effect))
            .map(|(number, _)| *number)
            .collect();
        unwanted.into_iter().for_each(|number| drop(self.take_name(number)));
    }

    /// All pending effects, oldest first.
    pub fn in_order(&self) -> Vec<&PendingEffect> {
        let of_files = self.by_file.values().flatten().map(|(number, effect)| (*number, effect));
        let of_names = self.name_changes.iter().map(|(number, effect)| (*number, effect));
        let mut all: Vec<_> = of_files.chain(of_names).collect();
        all.sort_unstable_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, effect)| effect).collect()
    }

    /// A copy of all pending effects, oldest first.
    pub fn to_vec(&self) -> Vec<PendingEffect> {
        self.in_order().into_iter().cloned().collect()
    }
}
