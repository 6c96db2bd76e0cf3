//! The changes that a crash may undo, indexed by the sync that would make them durable.
//!
//! A file that the journal covers is rarely synced, so many effects pile up. A sync must therefore not scan the effects
//! on other files.

use super::effect::PendingEffect;
use super::image::Node;
use std::collections::{BTreeMap, BTreeSet};

/// Pending effects, numbered in the order in which they happened.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingEffects {
    next: u64,
    /// The effects that a file sync makes durable, by file and in order.
    of_files: BTreeMap<u64, Vec<(u64, PendingEffect)>>,
    /// The effects that a directory sync makes durable.
    of_names: BTreeMap<u64, PendingEffect>,
    /// An index of `of_names` by directory. A rename may belong to two directories.
    of_folders: BTreeMap<u64, BTreeSet<u64>>,
}

impl PendingEffects {
    pub fn push(&mut self, effect: PendingEffect) {
        let number = self.next;
        self.next += 1;
        match effect.file() {
            Some(file) => self.of_files.entry(file).or_default().push((number, effect)),
            None => {
                for folder in effect.folders() {
                    self.of_folders.entry(folder).or_default().insert(number);
                }
                self.of_names.insert(number, effect);
            }
        }
    }

    /// Removes and returns the effects that a sync of `file` makes durable, in order.
    pub fn take_of_file(&mut self, file: u64) -> impl Iterator<Item = PendingEffect> + use<> {
        self.of_files.remove(&file).into_iter().flatten().map(|(_, effect)| effect)
    }

    /// Removes and returns the effects that a sync of `folder` makes durable, in order.
    pub fn take_of_folder(&mut self, folder: u64) -> Vec<PendingEffect> {
        let numbers = self.of_folders.remove(&folder).unwrap_or_default();
        numbers.into_iter().filter_map(|number| self.take_name(number)).collect()
    }

    fn take_name(&mut self, number: u64) -> Option<PendingEffect> {
        let effect = self.of_names.remove(&number)?;
        for folder in effect.folders() {
            if let Some(numbers) = self.of_folders.get_mut(&folder) {
                numbers.remove(&number);
                if numbers.is_empty() {
                    self.of_folders.remove(&folder);
                }
            }
        }
        Some(effect)
    }

    /// The effects on a file's content, in order.
    pub fn of_file_mut(&mut self, file: u64) -> impl Iterator<Item = &mut PendingEffect> {
        self.of_files.get_mut(&file).into_iter().flatten().map(|(_, effect)| effect)
    }

    /// Changes of names, in order.
    pub fn of_names(&self) -> impl Iterator<Item = &PendingEffect> {
        self.of_names.values()
    }

    pub fn name_count(&self) -> usize {
        self.of_names.len()
    }

    /// Keeps only the effects on files and directories that `is_wanted` accepts.
    pub fn retain(&mut self, is_wanted: impl Fn(Node) -> bool) {
        self.of_files.retain(|file, _| is_wanted(Node::File(*file)));
        let concerns =
            |effect: &PendingEffect| effect.folders().any(|folder| is_wanted(Node::Folder(folder)));
        let unwanted: Vec<u64> = self
            .of_names
            .iter()
            .filter(|(_, effect)| !concerns(effect))
            .map(|(number, _)| *number)
            .collect();
        unwanted.into_iter().for_each(|number| drop(self.take_name(number)));
    }

    /// All of them, in the order in which they happened.
    pub fn in_order(&self) -> Vec<&PendingEffect> {
        let of_files = self.of_files.values().flatten().map(|(number, effect)| (*number, effect));
        let of_names = self.of_names.iter().map(|(number, effect)| (*number, effect));
        let mut all: Vec<_> = of_files.chain(of_names).collect();
        all.sort_unstable_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, effect)| effect).collect()
    }

    /// A copy of all of them, in the order in which they happened.
    pub fn to_vec(&self) -> Vec<PendingEffect> {
        self.in_order().into_iter().cloned().collect()
    }
}
