//! Decides from probes which of the other servers have died. It does no I/O.
//!
//! Only a server that was reachable can die. So a wrong address causes no rebalance, and a broken link causes one.

use std::collections::{BTreeMap, BTreeSet};

/// A server counts as dead after so many failed probes in a row.
const FAILED_PROBES_MAX: u32 = 3;

/// The reachable servers, each with the number of probes that it has failed since its last answer.
#[derive(Default)]
pub(super) struct Peers(BTreeMap<String, u32>);

impl Peers {
    pub fn reachable(&self) -> BTreeSet<String> {
        self.0.keys().cloned().collect()
    }

    /// Takes a round of probes, each with its success. Gives the servers that have just died.
    pub fn step(&mut self, probes: Vec<(String, bool)>) -> Vec<String> {
        let mut dead = Vec::new();
        for (peer, has_answered) in probes {
            let failed = if has_answered { Some(0) } else { self.0.remove(&peer).map(|it| it + 1) };
            match failed {
                Some(FAILED_PROBES_MAX) => dead.push(peer),
                failed => self.0.extend(failed.map(|failed| (peer, failed))),
            }
        }
        dead
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_dies_once_and_only_after_it_has_answered() {
        let mut peers = Peers::default();
        let step = |probe| peers.step(vec![("a".into(), probe == '+')]).len().to_string();
        let deaths: String = "----+--+-------+---".chars().map(step).collect();
        assert_eq!(deaths, "0000000000100000001");
    }
}
