//! How the brokers of a cluster are struck. One is away at a time, or all are.

use super::network::{CLIENTS, CONTROLLER_PORT, Cut, DATA_PORT, Packets};
use super::random::Random;
use anyhow::{Result, ensure};

/// What is done to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL, and a start at once.
    Kill,
    /// SIGKILL, and a start only when the others have taken over all that it led.
    KillForLong,
    /// SIGSTOP, and SIGCONT before its session ends.
    Freeze,
    /// SIGSTOP, and SIGCONT when the others have taken over: it still takes itself for a leader.
    FreezeForLong,
    /// SIGTERM, and a start.
    Restart,
    /// The same for each broker, one after the other, as an upgrade does it.
    Roll,
    /// SIGKILL, and a start without the folder of the records.
    Empty,
    /// It reaches neither brokers nor clients, until the others have taken over.
    CutOff,
    /// The same, but clients still reach it.
    CutFromPeers,
    /// It does not reach one other broker.
    CutLink,
    /// Its packets to the other brokers are lost, or theirs to it: all, only requests, or only answers.
    CutOneWay,
    /// Only the connections of followers are cut.
    CutData,
    /// Only the connections to controllers are cut.
    CutControl,
    /// The disk with its records and its metadata is full for a while.
    Fill,
    /// Partitions are reassigned.
    Move,
    /// The same, and it is killed meanwhile.
    MoveAndKill,
}

impl Fault {
    pub fn is_cut(self) -> bool {
        use Fault::{CutControl, CutData, CutFromPeers, CutLink, CutOff, CutOneWay};
        matches!(self, CutOff | CutFromPeers | CutLink | CutOneWay | CutData | CutControl)
    }

    /// The packets that get lost if this fault hits broker `id` of `all`.
    pub fn cuts(self, id: i32, all: &[i32], random: &mut Random) -> Vec<Cut> {
        let mut others: Vec<i32> = all.iter().copied().filter(|one| *one != id).collect();
        random.shuffle(&mut others);
        match self {
            Self::CutOff => others.push(CLIENTS),
            Self::CutLink => others.truncate(1),
            _ => {}
        }
        let listener = |port| vec![Packets::Requests(port), Packets::Answers(port)];
        let kinds = match (self, random.below(3)) {
            (Self::CutData, _) => listener(DATA_PORT),
            (Self::CutControl, _) => listener(CONTROLLER_PORT),
            (Self::CutOneWay, 0) => [DATA_PORT, CONTROLLER_PORT].map(Packets::Requests).to_vec(),
            (Self::CutOneWay, 1) => [DATA_PORT, CONTROLLER_PORT].map(Packets::Answers).to_vec(),
            _ => vec![Packets::All],
        };
        let to = |to| kinds.iter().map(move |&packets| Cut { from: id, to, packets });
        let outward: Vec<Cut> = others.into_iter().flat_map(to).collect();
        let inward = outward.iter().map(|cut| cut.reversed()).collect();
        match self {
            Self::CutOneWay if random.one_in(2) => outward,
            Self::CutOneWay => inward,
            _ => [outward, inward].concat(),
        }
    }
}

/// Who is struck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// The leader of a partition that is loaded.
    Leader,
    /// The active controller.
    Controller,
    /// The broker whose disk can be filled.
    Last,
    /// All at once.
    All,
}

/// Every kind in a run of so many rounds.
const DECK: [(Fault, Target); 31] = [
    (Fault::Kill, Target::Leader),
    (Fault::Kill, Target::Controller),
    (Fault::KillForLong, Target::Leader),
    (Fault::KillForLong, Target::Leader),
    (Fault::KillForLong, Target::Controller),
    (Fault::Freeze, Target::Leader),
    (Fault::Freeze, Target::Controller),
    (Fault::FreezeForLong, Target::Leader),
    (Fault::FreezeForLong, Target::Controller),
    (Fault::Restart, Target::Leader),
    (Fault::Restart, Target::Controller),
    (Fault::Empty, Target::Leader),
    (Fault::CutOff, Target::Leader),
    (Fault::CutOff, Target::Controller),
    (Fault::CutFromPeers, Target::Leader),
    (Fault::CutFromPeers, Target::Controller),
    (Fault::CutLink, Target::Leader),
    (Fault::CutLink, Target::Controller),
    (Fault::CutOneWay, Target::Leader),
    (Fault::CutOneWay, Target::Controller),
    (Fault::CutData, Target::Leader),
    (Fault::CutData, Target::Controller),
    (Fault::CutControl, Target::Leader),
    (Fault::CutControl, Target::Controller),
    (Fault::Fill, Target::Last),
    (Fault::MoveAndKill, Target::Leader),
    (Fault::Move, Target::All),
    (Fault::Roll, Target::All),
    (Fault::Kill, Target::All),
    (Fault::Freeze, Target::All),
    (Fault::Restart, Target::All),
];

/// Gives every kind once, in an order of the seed's, and then again in another one.
#[derive(Clone, Debug)]
pub struct Faults {
    deck: Vec<(Fault, Target)>,
    left: Vec<(Fault, Target)>,
}

impl Faults {
    pub fn all() -> Self {
        Self { deck: DECK.to_vec(), left: Vec::new() }
    }

    /// Those of a list like `Kill:Leader,CutOff`.
    pub fn named(list: &str) -> Result<Self> {
        let mut deck = Vec::new();
        for name in list.split(',') {
            let before = deck.len();
            deck.extend(DECK.iter().filter(|(fault, target)| {
                name == format!("{fault:?}") || name == format!("{fault:?}:{target:?}")
            }));
            ensure!(
                deck.len() > before,
                "no fault `{name}`; docs/contributing/testing.md lists them"
            );
        }
        Ok(Self { deck, left: Vec::new() })
    }

    /// Leaves out full disks.
    pub fn without_sandbox(mut self) -> Result<Self> {
        self.deck.retain(|(fault, _)| *fault != Fault::Fill);
        ensure!(!self.deck.is_empty(), "no fault is left");
        Ok(self)
    }

    pub fn next(&mut self, random: &mut Random) -> (Fault, Target) {
        if self.left.is_empty() {
            self.left.clone_from(&self.deck);
            random.shuffle(&mut self.left);
        }
        self.left.pop().unwrap_or(DECK[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_kind_comes_before_one_comes_again() {
        let (mut faults, mut random) = (Faults::all(), Random::new(1));
        let drawn: BTreeSet<_> = DECK.iter().map(|_| faults.next(&mut random)).collect();
        assert_eq!(drawn, DECK.iter().copied().collect());
    }

    #[test]
    fn faults_are_chosen_by_name() {
        let faults = Faults::named("Kill:All,Fill").unwrap();
        assert_eq!(faults.deck, [(Fault::Kill, Target::All), (Fault::Fill, Target::Last)]);
        assert_eq!(faults.without_sandbox().unwrap().deck, [(Fault::Kill, Target::All)]);
        assert!(Faults::named("Kill,Burn").is_err());
        assert!(Faults::named("Fill").unwrap().without_sandbox().is_err());
    }

    #[test]
    fn each_cut_takes_the_links_that_it_names() {
        for seed in 0..20 {
            let links = |fault: Fault| -> BTreeSet<_> {
                let cuts = fault.cuts(2, &[1, 2, 3], &mut Random::new(seed));
                cuts.iter().map(|cut| (cut.from, cut.to)).collect()
            };
            let peers = BTreeSet::from([(1, 2), (2, 1), (2, 3), (3, 2)]);
            assert_eq!(links(Fault::CutFromPeers), peers);
            assert_eq!(links(Fault::CutOff), &peers | &[(CLIENTS, 2), (2, CLIENTS)].into());
            let one_way = [[(1, 2), (3, 2)].into(), [(2, 1), (2, 3)].into()];
            assert!(one_way.contains(&links(Fault::CutOneWay)));
            let one_link = [[(1, 2), (2, 1)].into(), [(2, 3), (3, 2)].into()];
            assert!(one_link.contains(&links(Fault::CutLink)));
        }
    }
}
