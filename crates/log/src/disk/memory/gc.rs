//! Frees the in-memory disk's deleted files and directories once no simulated crash could bring them back.
//!
//! The unsynced changes of a removed file or directory are never synced, so a long test would accumulate them. Garbage
//! collection is off while a trace is being recorded, so that the disk and a replay of the trace hold the same unsynced
//! changes.

use super::effect::{Entry, PendingEffect};
use super::image::{Image, Node, ROOT};
use super::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The minimum number of removed directory entries between two garbage collections.
const NAMES_MIN: usize = 32;

impl State {
    /// Counts the removal of a directory entry. Garbage-collects unreachable files and directories only occasionally,
    /// to amortise the cost.
    pub(super) fn count_removed_name(&mut self) {
        self.removed_names += 1;
        let held =
            self.current.node_count() + self.durable.node_count() + self.pending.name_count();
        if self.trace.is_none() && self.removed_names >= NAMES_MIN.max(held / 4) {
            self.removed_names = 0;
            self.collect_garbage();
        }
    }

    fn collect_garbage(&mut self) {
        // A crash may keep any pending link or rename, so their targets count as reachable too.
        let mut below: BTreeMap<u64, Vec<Node>> = BTreeMap::new();
        for effect in self.pending.name_changes() {
            let (Entry { folder: dir, .. }, node) = match effect {
                PendingEffect::Link { at, node, .. } => (at, node),
                PendingEffect::Rename { target, node, .. } => (target, node),
                _ => continue,
            };
            below.entry(*dir).or_default().push(*node);
        }
        let mut reached = BTreeSet::from([Node::Folder(ROOT)]);
        let mut to_visit = vec![ROOT];
        while let Some(dir) = to_visit.pop() {
            let in_images = [&self.current, &self.durable]
                .into_iter()
                .flat_map(|image: &Image| image.children(dir).map(|(_, node)| node));
            for node in in_images.chain(below.get(&dir).into_iter().flatten().copied()) {
                if reached.insert(node)
                    && let Node::Folder(dir) = node
                {
                    to_visit.push(dir);
                }
            }
        }
        reached.extend(self.open_files().map(Node::File));
        let is_reached = |node| reached.contains(&node);
        self.current.retain(is_reached);
        self.durable.retain(is_reached);
        self.pending.retain(is_reached);
    }
}
