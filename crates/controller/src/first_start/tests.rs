//! Tests quorum formation with restarts, replaced disks and late responses, in seeded random order.

use super::*;
use headwater_log::{Disk, MemoryDisk};
use headwater_types::{SplitMix64, Uuid};
use std::path::Path;

fn empty(random: &mut SplitMix64) -> MetadataDirRecord {
    let mut dir = [0; 16];
    dir[..8].copy_from_slice(&random.draw().to_be_bytes());
    let cluster_id = format!("c{}", random.draw() % 1_000_000);
    MetadataDirRecord { folder: Uuid(dir), cluster_id, stage: Stage::Empty }
}

struct Nodes {
    random: SplitMix64,
    nodes: Vec<FirstStart>,
    /// Responses in flight: the recipient, its incarnation, the request number and the report.
    responses: Vec<(usize, u64, u64, Report)>,
    incarnations: Vec<u64>,
    /// Counts the requests sent, which gives each a sequence number. `answered` holds the highest answered sequence
    /// number for each pair of nodes.
    request_count: u64,
    answered: BTreeMap<(usize, BrokerId), u64>,
    /// Every voter set in which a node has ever started to vote.
    sets: BTreeSet<VoterSet>,
}

impl Nodes {
    fn new(count: i32, seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let listed: BTreeSet<_> = (0..count).map(BrokerId).collect();
        let nodes =
            listed.iter().map(|&node| FirstStart::new(node, listed.clone(), empty(&mut random)));
        let nodes = nodes.collect::<Vec<_>>();
        let lives = vec![0; nodes.len()];
        Self {
            random,
            nodes,
            responses: Vec::new(),
            incarnations: lives,
            request_count: 0,
            answered: BTreeMap::new(),
            sets: BTreeSet::new(),
        }
    }

    fn draw(&mut self, end: usize) -> usize {
        (self.random.draw() % end as u64) as usize
    }

    fn send_request(&mut self, from: usize, to: usize) {
        self.request_count += 1;
        self.responses.push((
            from,
            self.incarnations[from],
            self.request_count,
            self.nodes[to].report(),
        ));
    }

    /// Delivers the pending response at index `which`. Drops it if the receiver has restarted since the request, or
    /// already has a newer response from the same node.
    fn deliver_response(&mut self, which: usize) {
        let (to, life, question, report) = self.responses.swap_remove(which);
        let last = self.answered.entry((to, report.node)).or_default();
        if life == self.incarnations[to] && question > *last {
            *last = question;
            self.nodes[to].take(report);
        }
    }

    fn restart(&mut self, node: usize, record: MetadataDirRecord) {
        let FirstStart { node: id, listed, .. } = self.nodes[node].clone();
        self.incarnations[node] += 1;
        self.nodes[node] = FirstStart::new(id, listed, record);
    }

    fn act(&mut self, node: usize) {
        if let Next::Write(record) = self.nodes[node].next() {
            match self.draw(8) {
                // Power fails before the record is durable, or just afterwards.
                0 => self.restart(node, self.nodes[node].record.clone()),
                1 => self.restart(node, record),
                _ => self.nodes[node].written(record),
            }
        }
        self.check();
    }

    /// Asserts that all voting nodes agree on one voter set, and that it lists each node's directory id.
    fn check(&mut self) {
        let voting = self.nodes.iter().filter_map(|node| match node.next() {
            Next::Vote(set) => Some((node.node, node.record.folder, set)),
            _ => None,
        });
        let voting: Vec<_> = voting.collect();
        for (node, dir, set) in &voting {
            assert!(set.voters.contains(&Voter { node: *node, folder: *dir }));
            assert_eq!(*set, voting[0].2, "two clusters at a time");
            self.sets.insert(set.clone());
        }
        let folders: Vec<_> = self.sets.iter().flat_map(|set| &set.voters).collect();
        let different: BTreeSet<_> = folders.iter().collect();
        assert_eq!(folders.len(), different.len(), "a folder in two clusters: {:?}", self.sets);
    }

    fn step(&mut self, wipes: bool) {
        let node = self.draw(self.nodes.len());
        match self.draw(20) {
            0 if wipes => {
                let record = empty(&mut self.random);
                self.restart(node, record);
            }
            1 => self.restart(node, self.nodes[node].record.clone()),
            2..=8 => {
                let other = self.draw(self.nodes.len());
                self.send_request(node, other);
            }
            9..=14 if !self.responses.is_empty() => {
                let which = self.draw(self.responses.len());
                self.deliver_response(which);
            }
            _ => self.act(node),
        }
        self.check();
    }

    /// Runs four fault-free rounds in which all nodes exchange their first-start reports.
    fn settle(&mut self) {
        self.responses.clear();
        for _ in 0..4 {
            for node in 0..self.nodes.len() {
                for other in 0..self.nodes.len() {
                    self.send_request(node, other);
                    self.deliver_response(0);
                }
                while let Next::Write(record) = self.nodes[node].next() {
                    self.nodes[node].written(record);
                }
            }
            self.check();
        }
    }
}

#[test]
fn no_order_of_starts_and_replaced_disks_gives_two_clusters() {
    let (mut clusters, mut second_clusters, mut stuck) = (0, 0, 0);
    for seed in 0..300 {
        let mut nodes = Nodes::new(2 + (seed % 4) as i32, seed);
        for _ in 0..300 {
            nodes.step(true);
        }
        nodes.settle();
        clusters += nodes.sets.len().min(1);
        second_clusters += nodes.sets.len().saturating_sub(1);
        for node in &nodes.nodes {
            match node.next() {
                Next::Vote(_) => {}
                Next::Wait(obstacles) => {
                    assert!(!obstacles.is_empty());
                    assert!(!obstacles.values().any(|one| *one == Obstacle::Silent));
                    stuck += 1;
                }
                Next::Write(_) => panic!("it has settled"),
            }
        }
    }
    // The seeds must produce both formed clusters and stuck starts, or the test would prove nothing.
    assert!(clusters > 50 && stuck > 50, "{clusters} {second_clusters} {stuck}");
}

#[test]
fn without_a_replaced_disk_every_first_start_completes() {
    for seed in 0..300 {
        let mut nodes = Nodes::new(1 + (seed % 5) as i32, seed);
        for _ in 0..seed % 100 {
            nodes.step(false);
        }
        nodes.settle();
        assert!(nodes.nodes.iter().all(|node| matches!(node.next(), Next::Vote(_))), "{seed}");
        assert_eq!(nodes.sets.len(), 1);
    }
}

#[test]
fn a_node_names_the_voters_that_it_waits_for() {
    let mut nodes = Nodes::new(3, 1);
    let wait = |node: &FirstStart| match node.next() {
        Next::Wait(obstacles) => obstacles,
        other => panic!("{other:?}"),
    };
    let silent = [(BrokerId(1), Obstacle::Silent), (BrokerId(2), Obstacle::Silent)];
    assert_eq!(wait(&nodes.nodes[0]), silent.into());
    let mut other = nodes.nodes[1].report();
    other.listed.remove(&BrokerId(2));
    nodes.nodes[0].take(other.clone());
    let obstacle = wait(&nodes.nodes[0])[&BrokerId(1)].to_string();
    assert_eq!(obstacle, "its controller.quorum.voters lists 0, 1");

    // A voter that restarts with an empty metadata directory has lost its place as a voter. It must wait, because the
    // other nodes already have a cluster.
    nodes.settle();
    let record = empty(&mut nodes.random);
    nodes.restart(2, record);
    nodes.settle();
    let obstacles = wait(&nodes.nodes[2]);
    assert!(obstacles.values().all(|one| matches!(one, Obstacle::HasCluster(_))), "{obstacles:?}");
}

#[test]
fn a_record_round_trips_or_is_rejected() {
    let disk = MemoryDisk::new();
    let dir = Path::new("/m");
    disk.create_folder(dir).unwrap();
    assert_eq!(MetadataDirRecord::load(&disk, dir).unwrap(), None);
    let mut nodes = Nodes::new(3, 1);
    let mut records = vec![nodes.nodes[0].record.clone()];
    nodes.settle();
    records.push(nodes.nodes[0].record.clone());
    let Stage::Committed(set) = records[1].stage.clone() else { panic!("{records:?}") };
    assert_eq!(set.membership(BrokerId(2), Uuid([0; 16])).voters, [1, 2, 3]);
    records.push(MetadataDirRecord { stage: Stage::Prepared(set), ..records[1].clone() });
    for record in records {
        record.save(&disk, dir).unwrap();
        assert_eq!(MetadataDirRecord::load(&disk, dir).unwrap().as_ref(), Some(&record));
        let bytes = record.encode();
        for index in 0..bytes.len() {
            let mut bad = bytes.to_vec();
            bad[index] ^= 0x10;
            assert_eq!(MetadataDirRecord::decode(bad.into()), None);
            assert_eq!(MetadataDirRecord::decode(bytes.slice(..index)), None);
        }
    }
}

#[test]
fn a_voter_that_has_prepared_earlier_is_not_a_conflict() {
    let mut random = SplitMix64::new(1);
    let listed: BTreeSet<_> = (0..3).map(BrokerId).collect();
    let mut nodes: Vec<_> = listed
        .iter()
        .map(|&node| FirstStart::new(node, listed.clone(), empty(&mut random)))
        .collect();
    let reports: Vec<_> = nodes.iter().map(FirstStart::report).collect();
    reports.iter().for_each(|report| nodes[0].take(report.clone()));
    let Next::Write(prepared) = nodes[0].next() else { panic!("all have answered") };
    nodes[0].written(prepared);
    // Give node 1 only the report of node 0. It must keep waiting for node 2.
    let report = nodes[0].report();
    nodes[1].take(report);
    let silent = BTreeMap::from([(BrokerId(2), Obstacle::Silent)]);
    assert_eq!(nodes[1].next(), Next::Wait(silent));
}

#[test]
fn a_new_metadata_directory_waits_until_the_quorum_admits_it() {
    let mut random = SplitMix64::new(1);
    let listed: BTreeSet<_> = (0..3).map(BrokerId).collect();
    let voters = listed.iter().map(|&node| Voter { node, folder: Uuid([node.0 as u8 + 1; 16]) });
    let set = VoterSet { cluster_id: "c".to_owned(), voters: voters.collect(), recovered_term: 0 };
    let record = empty(&mut random);
    let dir = record.folder;
    let mut node = FirstStart::new(BrokerId(2), listed.clone(), record);
    let mut report = Report {
        node: BrokerId(0),
        listed,
        record: MetadataDirRecord { stage: Stage::Committed(set.clone()), ..empty(&mut random) },
        view: View { members: [1, 2, 3].into(), ..View::default() },
        profile: Profile::default(),
        refusal: None,
    };
    node.take(report.clone());
    assert!(matches!(node.next(), Next::Wait(_)));
    let own = set.membership(BrokerId(2), dir).raft_id;
    assert_ne!(own, 3);
    report.view.members = [1, 2, own].into();
    node.take(report);
    let Next::Write(record) = node.next() else { panic!("it belongs to the quorum") };
    assert_eq!(
        record,
        MetadataDirRecord {
            folder: dir,
            cluster_id: "c".to_owned(),
            stage: Stage::Committed(set.clone())
        }
    );
    node.written(record);
    assert_eq!(node.next(), Next::Vote(set));
}

/// Lets nodes exchange reports, and returns the size of each node's resulting voter set. `lists` has each node's
/// bootstrap servers, one character per address. `at` maps a calling node and an address to the node that it reaches.
fn first_voters(lists: &[&str], at: impl Fn(usize, char) -> usize) -> Vec<Option<usize>> {
    let mut random = SplitMix64::new(1);
    let node = |(node, list): (i32, &&str)| {
        let first = FirstVoters::At(list.chars().map(String::from).collect());
        FirstStart::with_profile(BrokerId(node), first, empty(&mut random), Profile::default())
    };
    let mut nodes: Vec<_> = (0..).zip(lists).map(node).collect();
    for (node, list) in lists.iter().enumerate().cycle().take(5 * lists.len()) {
        for address in list.chars() {
            if let Some(report) = nodes.get(at(node, address)).map(FirstStart::report) {
                nodes[node].take_from(&address.to_string(), report);
            }
        }
        while let Next::Write(record) = nodes[node].next() {
            nodes[node].written(record);
        }
    }
    nodes.iter().map(|node| node.report().quorum().map(|set| set.voters.len())).collect()
}

#[test]
fn bootstrap_servers_begin_one_cluster_or_none() {
    let direct = |_, address: char| address.to_digit(10).unwrap() as usize;
    assert_eq!(first_voters(&["012"; 4], direct), [Some(3), Some(3), Some(3), None]);
    assert_eq!(first_voters(&["012"; 2], direct), [None; 2], "one does not answer");
    assert_eq!(first_voters(&["01", "012", "12"], direct), [None; 3], "the lists differ");
    assert_eq!(first_voters(&["12", "02", "01"], direct), [None; 3], "none names itself");
    for list in ["x", "xy"] {
        assert_eq!(first_voters(&[list; 3], |node, _| node), [None; 3], "each reaches itself");
    }
}

fn numbered(dir: u8) -> MetadataDirRecord {
    MetadataDirRecord {
        folder: Uuid([dir; 16]),
        cluster_id: "first".to_owned(),
        stage: Stage::Empty,
    }
}

#[test]
fn a_node_reports_the_problem_at_each_address() {
    let first = FirstVoters::At(["a", "b", "c", "d", "e", "f"].map(str::to_owned).into());
    let mut start = FirstStart::with_profile(BrokerId(1), first, numbered(1), Profile::default());
    for (address, node, dir) in [("a", 1, 1), ("b", 1, 2), ("c", 3, 3), ("d", 3, 4)] {
        start.take_from(address, Report::new(BrokerId(node), numbered(dir), Profile::default()));
    }
    let text = start.describe_with(&BTreeMap::new(), &[("e".to_owned(), "down".to_owned())].into());
    let expected = [
        "b: another node with node.id=1",
        "c: node.id=3",
        "d: node.id=3",
        "e: down",
        "f: no answer",
    ];
    assert_eq!(text.split("; ").count(), expected.len(), "{text}");
    assert!(text.split("; ").zip(expected).all(|(one, start)| one.starts_with(start)), "{text}");
}

#[test]
fn an_empty_metadata_directory_proposes_the_corrected_cluster_id() {
    let profile = Profile { cluster_id: Some("corrected".to_owned()), ..Profile::default() };
    let start =
        FirstStart::with_profile(BrokerId(1), FirstVoters::Nodes([].into()), numbered(1), profile);
    assert_eq!(start.failure(), None);
    assert_eq!(start.proposal().cluster_id, "corrected");
}

#[test]
fn a_new_cluster_starts_at_the_first_level_if_a_voter_is_older() {
    let newest = version::SUPPORTED.max_level;
    for (version_max, expected) in
        [(newest + 1, newest), (newest, newest), (newest - 1, version::FIRST)]
    {
        let mut nodes = Nodes::new(3, 1).nodes;
        let (same, mut other) = (nodes[1].report(), nodes[2].report());
        other.profile.version_max = version_max;
        nodes[0].take(same);
        nodes[0].take(other);
        let features = |level| vec![(version::FEATURE.to_owned(), level), ("other".to_owned(), 30)];
        let mut initialize =
            InitializeCluster { cluster_id: "c".into(), features: features(newest) };
        nodes[0].fit_level(&mut initialize);
        assert_eq!(initialize.features, features(expected));
    }
}
