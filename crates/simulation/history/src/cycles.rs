//! Strongly connected components of a large graph, without recursion (Tarjan 1972), and a short
//! cycle through one.

use std::collections::{BTreeMap, VecDeque};

/// A graph with nodes numbered from 0 and edges sorted by source node.
pub(crate) struct Graph {
    /// The index in `targets` of each node's first edge, plus one entry for the end.
    begin: Vec<u32>,
    targets: Vec<u32>,
}

impl Graph {
    pub(crate) fn new(nodes: usize, mut edges: Vec<(u32, u32)>) -> Self {
        edges.sort_unstable();
        edges.dedup();
        let mut begin = Vec::with_capacity(nodes + 1);
        let mut place = 0;
        for node in 0..=nodes as u32 {
            while edges.get(place).is_some_and(|(from, _)| *from < node) {
                place += 1;
            }
            begin.push(place as u32);
        }
        Self { begin, targets: edges.into_iter().map(|(_, to)| to).collect() }
    }

    fn nodes(&self) -> usize {
        self.begin.len().saturating_sub(1)
    }

    fn targets(&self, node: u32) -> &[u32] {
        let node = node as usize;
        let range = self.begin.get(node..node + 2);
        match range {
            Some([from, to]) => self.targets.get(*from as usize..*to as usize).unwrap_or_default(),
            _ => &[],
        }
    }

    /// The component of each node, and how many nodes each component has.
    pub(crate) fn components(&self) -> Components {
        let mut search = Search {
            graph: self,
            order: vec![0; self.nodes()],
            low: vec![0; self.nodes()],
            found: Components { of: vec![OPEN; self.nodes()], sizes: Vec::new() },
            open: Vec::new(),
            next_order: 1,
        };
        for node in 0..self.nodes() as u32 {
            if get(&search.order, node) == 0 && !self.targets(node).is_empty() {
                search.from(node);
            }
        }
        search.found
    }

    /// A shortest cycle through a node, within its component.
    pub(crate) fn cycle(&self, start: u32, components: &Components) -> Vec<u32> {
        let component = get(&components.of, start);
        let mut came_from = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(node) = queue.pop_front() {
            for &next in self.targets(node) {
                if next == start {
                    let mut cycle = vec![node];
                    let mut at = node;
                    while let Some(before) = came_from.get(&at) {
                        cycle.push(*before);
                        at = *before;
                    }
                    cycle.reverse();
                    return cycle;
                }
                if get(&components.of, next) == component && !came_from.contains_key(&next) {
                    came_from.insert(next, node);
                    queue.push_back(next);
                }
            }
        }
        Vec::new()
    }
}

/// Marks a node that is not in a component yet.
const OPEN: u32 = u32::MAX;

/// The strongly connected components of a graph.
pub(crate) struct Components {
    /// The component of each node. Nodes without edges have none.
    pub of: Vec<u32>,
    pub sizes: Vec<u32>,
}

impl Components {
    pub(crate) fn size_of(&self, component: u32) -> u32 {
        get(&self.sizes, component)
    }

    /// The component of a node if it is a cycle.
    pub(crate) fn cyclic(&self, node: u32) -> Option<u32> {
        let component = self.of.get(node as usize).copied()?;
        (self.size_of(component) > 1).then_some(component)
    }
}

fn get(numbers: &[u32], at: u32) -> u32 {
    numbers.get(at as usize).copied().unwrap_or(0)
}

fn set(numbers: &mut [u32], at: u32, to: u32) {
    if let Some(number) = numbers.get_mut(at as usize) {
        *number = to;
    }
}

struct Search<'g> {
    graph: &'g Graph,
    /// The order in which the nodes were visited, from 1. An unvisited node has 0.
    order: Vec<u32>,
    /// The earliest open node that each can reach.
    low: Vec<u32>,
    found: Components,
    open: Vec<u32>,
    next_order: u32,
}

impl Search<'_> {
    fn meet(&mut self, node: u32) {
        set(&mut self.order, node, self.next_order);
        set(&mut self.low, node, self.next_order);
        self.next_order += 1;
        self.open.push(node);
    }

    fn from(&mut self, start: u32) {
        self.meet(start);
        // The current search path: each node with the index of its next edge.
        let mut way: Vec<(u32, usize)> = vec![(start, 0)];
        while let Some((node, edge)) = way.last_mut() {
            let node = *node;
            if let Some(&next) = self.graph.targets(node).get(*edge) {
                *edge += 1;
                if get(&self.order, next) == 0 {
                    self.meet(next);
                    way.push((next, 0));
                } else if get(&self.found.of, next) == OPEN {
                    let low = get(&self.low, node).min(get(&self.order, next));
                    set(&mut self.low, node, low);
                }
                continue;
            }
            way.pop();
            let low = get(&self.low, node);
            if let Some((before, _)) = way.last() {
                let of_before = get(&self.low, *before).min(low);
                set(&mut self.low, *before, of_before);
            }
            if low == get(&self.order, node) {
                self.close(node);
            }
        }
    }

    /// Pops the open nodes down to `node`, and makes them one component.
    fn close(&mut self, node: u32) {
        let component = self.found.sizes.len() as u32;
        let mut size = 0;
        while let Some(one) = self.open.pop() {
            set(&mut self.found.of, one, component);
            size += 1;
            if one == node {
                break;
            }
        }
        self.found.sizes.push(size);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn components(nodes: usize, edges: &[(u32, u32)]) -> Vec<Vec<u32>> {
        let found = Graph::new(nodes, edges.to_vec()).components();
        let mut sets: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for node in 0..nodes as u32 {
            if let Some(component) = found.cyclic(node) {
                sets.entry(component).or_default().push(node);
            }
        }
        let mut sets: Vec<_> = sets.into_values().collect();
        sets.sort();
        sets
    }

    #[test]
    fn a_chain_has_a_cycle_only_when_its_ends_are_joined() {
        let mut edges: Vec<_> = (0..9).map(|node| (node, node + 1)).collect();
        assert_eq!(components(10, &edges), Vec::<Vec<u32>>::new());
        edges.push((9, 0));
        assert_eq!(components(10, &edges), [(0..10).collect::<Vec<_>>()]);
    }

    #[test]
    fn components_are_told_apart() {
        let edges = [(0, 1), (1, 0), (1, 2), (2, 3), (3, 4), (4, 2), (4, 5), (5, 5), (6, 0)];
        assert_eq!(components(7, &edges), [vec![0, 1], vec![2, 3, 4]]);
    }

    #[test]
    fn components_are_those_of_mutual_reachability() {
        let mut numbers = headwater_types::SplitMix64::new(7);
        let mut random = |below: u32| numbers.draw() as u32 % below;
        for _ in 0..500 {
            let nodes = 2 + random(9);
            let edges: Vec<_> = (0..random(24)).map(|_| (random(nodes), random(nodes))).collect();
            let mut reach = vec![vec![false; nodes as usize]; nodes as usize];
            for (from, to) in &edges {
                reach[*from as usize][*to as usize] = true;
            }
            for via in 0..nodes as usize {
                for from in 0..nodes as usize {
                    for to in 0..nodes as usize {
                        reach[from][to] |= reach[from][via] && reach[via][to];
                    }
                }
            }
            let found = Graph::new(nodes as usize, edges.clone()).components();
            for a in 0..nodes {
                for b in 0..nodes {
                    let mutual =
                        a != b && reach[a as usize][b as usize] && reach[b as usize][a as usize];
                    let same =
                        a != b && found.cyclic(a).is_some() && found.cyclic(a) == found.cyclic(b);
                    assert_eq!(mutual, same, "{a} and {b} in {edges:?}");
                }
            }
        }
    }

    #[test]
    fn a_cycle_is_a_shortest_one() {
        let edges = vec![(0, 1), (1, 2), (2, 3), (3, 0), (2, 0)];
        let graph = Graph::new(4, edges);
        let components = graph.components();
        assert_eq!(graph.cycle(0, &components), [0, 1, 2]);
        assert_eq!(graph.cycle(3, &components), [3, 0, 1, 2]);
    }

    #[test]
    fn a_long_path_does_not_overflow_the_stack() {
        let nodes = 1_000_000;
        let mut edges: Vec<_> = (0..nodes - 1).map(|node| (node, node + 1)).collect();
        edges.push((nodes - 1, 0));
        let found = Graph::new(nodes as usize, edges).components();
        assert_eq!(found.sizes, [nodes]);
    }
}
