//! Garbage-collects the files and directories that are unreachable after any crash.
//!
//! A removed file or directory leaves pending effects that no sync ever clears, so a long run would accumulate them.
//! Nothing is collected while a trace is being recorded, because the trace's moments keep those effects too.

use super::effect::{Entry, PendingEffect};
use super::image::{Image, Node, ROOT};
use super::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The minimum number of removals between two collections.
const NAMES_MIN: usize = 32;

impl State {
    /// Counts a removed name. Collects unreachable files and directories only occasionally, to amortise the cost.
    pub(super) fn name_taken_away(&mut self) {
        self.names_taken_away += 1;
        let held = self.now.node_count() + self.durable.node_count() + self.pending.name_count();
        if self.trace.is_none() && self.names_taken_away >= NAMES_MIN.max(held / 4) {
            self.names_taken_away = 0;
            self.forget_unreachable();
        }
    }

    fn forget_unreachable(&mut self) {
        // A crash combines what is durable with some of what is pending.
        let mut below: BTreeMap<u64, Vec<Node>> = BTreeMap::new();
        for effect in self.pending.of_names() {
            let (Entry { folder, .. }, node) = match effect {
                PendingEffect::Link { at, node, .. } => (at, node),
                PendingEffect::Rename { target, node, .. } => (target, node),
                _ => continue,
            };
            below.entry(*folder).or_default().push(*node);
        }
        let mut reached = BTreeSet::from([Node::Folder(ROOT)]);
        let mut to_visit = vec![ROOT];
        while let Some(folder) = to_visit.pop() {
            let in_images = [&self.now, &self.durable]
                .into_iter()
                .flat_map(|image: &Image| image.children(folder).map(|(_, node)| node));
            for node in in_images.chain(below.get(&folder).into_iter().flatten().copied()) {
                if reached.insert(node)
                    && let Node::Folder(folder) = node
                {
                    to_visit.push(folder);
                }
            }
        }
        reached.extend(self.open_files().map(Node::File));
        let is_reached = |node| reached.contains(&node);
        self.now.retain(is_reached);
        self.durable.retain(is_reached);
        self.pending.retain(is_reached);
    }
}
