//! The text of Java's `Topology.describe()`.

use super::{Graph, Role};
use std::cmp::Reverse;

impl Graph {
    pub fn describe(&self) -> String {
        // Java sorts nodes by the count of paths that start at them, then by name.
        let mut paths = vec![1u64; self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate().rev() {
            paths[id] =
                node.children.iter().map(|child| paths[*child]).fold(1, u64::saturating_add);
        }
        let sorted = |ids: &[usize]| {
            let mut ids = ids.to_vec();
            ids.sort_by_key(|id| (Reverse(paths[*id]), &self.nodes[*id].name));
            ids.into_iter().map(|id| &self.nodes[id])
        };
        let names = |ids: &[usize]| match ids {
            [] => "none".to_owned(),
            _ => sorted(ids).map(|node| node.name.as_str()).collect::<Vec<_>>().join(", "),
        };
        let mut text = "Topologies:\n ".to_owned();
        for part in self.parts() {
            let (note, end) = if self.is_global(&part) {
                (" for global store (will not generate tasks)", "")
            } else {
                ("", "\n")
            };
            text += &format!("  Sub-topology: {}{note}\n", part.id);
            for node in sorted(&part.nodes) {
                let name = &node.name;
                let to = format!("      --> {}\n", names(&node.children));
                let from = format!("      <-- {}\n", names(&node.parents));
                text += &match node.role {
                    Role::Source(topic) => {
                        format!("    Source: {name} (topics: [{}])\n{to}", self.topics[topic].name)
                    }
                    Role::Sink(topic) => {
                        format!("    Sink: {name} (topic: {})\n{from}", self.topics[topic].name)
                    }
                    Role::Processor => {
                        let stores: Vec<_> = node
                            .stores
                            .iter()
                            .map(|store| self.stores[*store].name.as_str())
                            .collect();
                        format!(
                            "    Processor: {name} (stores: [{}])\n{to}{from}",
                            stores.join(", ")
                        )
                    }
                };
            }
            text += end;
        }
        text
    }
}
