//! Tests a quorum of three controllers that run in one process and communicate over loopback.

use crate::driver::ControllerOptions;
use crate::first_start::Profile;
use crate::{Committed, ControllerHandle, Heartbeat, QuorumOptions, SnapshotEvery};
use headwater_log::{Disk, MemoryDisk};
use headwater_metadata::command::{
    Command, CommandError, CommandReply, CreateTopics, InitializeCluster, NewTopic, RegisterBroker,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_types::{BrokerId, EndOffset, ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

/// The timeout for waits in these tests. It is generous, because only a failing test reaches it.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The errors on which these tests retry a command. A node returns them if it is not the leader, or has just lost
/// leadership.
const RETRIED: [ErrorCode; 2] = [ErrorCode::NotController, ErrorCode::RequestTimedOut];

/// The id of the tests' only broker. It differs from the voters' ids. Otherwise stopping a voter would fence the
/// broker, and no topic could be created.
const BROKER: BrokerId = BrokerId(9);

struct Node {
    listener: TcpListener,
    disk: MemoryDisk,
    handle: ControllerHandle,
    thread: JoinHandle<()>,
}

impl Node {
    fn stop(self) {
        self.handle.shutdown();
        self.thread.join().unwrap();
        assert_eq!(self.handle.failure(), None);
    }
}

/// The running nodes, and a channel that each notifies whenever metadata is committed.
struct Quorum {
    nodes: BTreeMap<BrokerId, Node>,
    committed: mpsc::Receiver<()>,
    sender: mpsc::Sender<()>,
    /// The nodes' addresses.
    voters: BTreeMap<BrokerId, String>,
}

impl Quorum {
    fn start() -> Self {
        let listeners: Vec<_> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let voters = (0..).map(BrokerId).zip(listeners.iter().map(address)).collect();
        let (sender, committed) = mpsc::channel();
        let mut quorum = Self { nodes: BTreeMap::new(), committed, sender, voters };
        for (node, listener) in (0..).map(BrokerId).zip(listeners) {
            quorum.start_node(node, listener);
        }
        quorum
    }

    /// Starts a node with an empty disk.
    fn start_node(&mut self, node: BrokerId, listener: TcpListener) {
        let disk = MemoryDisk::new();
        disk.create_folder(Path::new("/data")).unwrap();
        let options = ControllerOptions {
            disk: Arc::new(disk.clone()),
            log_folder: "/data".into(),
            node,
            initialize: InitializeCluster {
                cluster_id: format!("proposed-by-{node}"),
                features: Vec::new(),
            },
            policy: Policy::free(),
            snapshot_every: SnapshotEvery::default(),
        };
        let quorum = QuorumOptions {
            voters: self.voters.clone(),
            bootstrap: Default::default(),
            may_begin: true,
            profile: Profile {
                endpoint: Some(Endpoint {
                    name: "CONTROLLER".into(),
                    host: "127.0.0.1".into(),
                    port: listener.local_addr().unwrap().port(),
                    security_protocol: SecurityProtocol::Plaintext,
                }),
                ..Profile::default()
            },
            listener: Some(listener.try_clone().unwrap()),
            // Use a long session timeout, because the test's brokers send no heartbeats.
            session_timeout: Duration::from_secs(3_600),
            timeouts: Default::default(),
        };
        let sender = self.sender.clone();
        let on_committed = Box::new(move |_: &Committed| {
            let _ = sender.send(());
        });
        let (handle, thread) =
            ControllerHandle::start_member(options, quorum, on_committed).unwrap();
        self.nodes.insert(node, Node { disk, handle, thread, listener });
    }

    /// Tries each node in turn until the leader responds. Returns the leader and its reply.
    fn decide(&self, command: &Command) -> (BrokerId, CommandReply) {
        loop {
            for (&node, Node { handle, .. }) in &self.nodes {
                match submit(handle, command) {
                    Ok(reply) => return (node, reply),
                    Err(error) => assert!(RETRIED.contains(&error.code), "{error}"),
                }
            }
            // Wait for the next commit before retrying. A newly elected leader always commits an entry.
            self.committed.recv_timeout(WAIT_MAX).unwrap();
        }
    }

    /// Waits until every node has a topic.
    fn wait_for(&self, topic: &str) {
        let has = |node: &Node| node.handle.image().topic_named(topic).is_some();
        while !self.nodes.values().all(has) {
            self.committed.recv_timeout(WAIT_MAX).unwrap();
        }
    }
}

fn submit(handle: &ControllerHandle, command: &Command) -> Result<CommandReply, CommandError> {
    let (sender, answer) = mpsc::channel();
    handle.submit(command.clone(), Box::new(move |outcome| sender.send(outcome).unwrap()));
    answer.recv_timeout(WAIT_MAX).unwrap()
}

fn register() -> Command {
    Command::RegisterBroker(RegisterBroker {
        broker: BROKER,
        cluster_id: None,
        incarnation_id: Uuid([3; 16]),
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        log_dirs: vec![Uuid([0x44; 16])],
        fenced: false,
    })
}

fn create(name: &str) -> Command {
    let topics = vec![NewTopic { name: name.into(), ..NewTopic::default() }];
    Command::CreateTopics(CreateTopics { topics, validate_only: false })
}

#[test]
fn three_controllers_elect_a_leader_and_go_on_without_it() {
    let mut quorum = Quorum::start();
    quorum.decide(&register());
    let (leader, _) = quorum.decide(&create("before"));
    quorum.wait_for("before");
    // A follower forwards a command, and returns the leader's response.
    let (_, follower) = quorum.nodes.iter().find(|(node, _)| **node != leader).unwrap();
    let (sender, answer) = mpsc::channel();
    let answered = Box::new(move |outcome| sender.send(outcome).unwrap());
    follower.handle.submit_to_leader(create("forwarded"), answered);
    let reply = answer.recv_timeout(WAIT_MAX).unwrap().unwrap();
    let CommandReply::TopicsCreated(topics) = reply else { panic!("{reply:?}") };
    assert_eq!(topics[0].as_ref().map(|topic| &*topic.name), Ok("forwarded"));
    for node in quorum.nodes.values() {
        assert_eq!(node.handle.image().cluster_id().map(|id| &**id), Some("proposed-by-0"));
    }

    quorum.nodes.remove(&leader).unwrap().stop();
    let (second, _) = quorum.decide(&create("after"));
    assert_ne!(second, leader);
    quorum.wait_for("after");
    for node in std::mem::take(&mut quorum.nodes).into_values() {
        assert!(node.handle.image().topic_named("before").is_some());
        node.stop();
    }
}

#[test]
fn a_leader_with_a_full_metadata_disk_hands_over_leadership() {
    let mut quorum = Quorum::start();
    let (_, registered) = quorum.decide(&register());
    let CommandReply::BrokerRegistered { epoch } = registered else { panic!("{registered:?}") };
    let (first, _) = quorum.decide(&create("before"));
    quorum.wait_for("before");
    let disk = quorum.nodes[&first].disk.clone();
    disk.plan_failures(|plan| plan.capacity_bytes = Some(0));
    let (second, _) = quorum.decide(&create("during"));
    assert_ne!(second, first);

    let beat = |quorum: &Quorum| {
        let heartbeat = Heartbeat { broker: BROKER, epoch, applied: EndOffset(0) };
        let (sender, answer) = mpsc::channel();
        let answered = Box::new(move |state| sender.send(state).unwrap());
        quorum.nodes[&first].handle.heartbeat(heartbeat, answered);
        answer.recv_timeout(WAIT_MAX).unwrap()
    };
    assert_eq!(beat(&quorum).unwrap_err().code, ErrorCode::KafkaStorageError);
    disk.plan_failures(|plan| plan.capacity_bytes = None);
    quorum.wait_for("during");
    while beat(&quorum).is_err() {}
    std::mem::take(&mut quorum.nodes).into_values().for_each(Node::stop);
}

#[test]
fn voters_write_again_after_their_disks_were_full() {
    let mut quorum = Quorum::start();
    quorum.decide(&register());
    let (leader, _) = quorum.decide(&create("before"));
    quorum.wait_for("before");
    let leader = quorum.nodes.remove(&leader).unwrap();
    for follower in quorum.nodes.values() {
        follower.disk.plan_failures(|plan| plan.capacity_bytes = Some(0));
    }
    let (sender, answer) = mpsc::channel();
    let answered = Box::new(move |outcome| sender.send(outcome).unwrap());
    leader.handle.submit(create("in-doubt"), answered);
    while !quorum.nodes.values().all(|node| node.handle.stalled().is_some()) {
        std::thread::yield_now();
    }
    leader.stop();
    let outcome: Result<CommandReply, CommandError> = answer.recv_timeout(WAIT_MAX).unwrap();
    assert_eq!(outcome.unwrap_err().code, ErrorCode::RequestTimedOut, "the others may commit it");
    for follower in quorum.nodes.values() {
        follower.disk.plan_failures(|plan| plan.capacity_bytes = None);
    }
    quorum.decide(&create("after"));
    quorum.wait_for("after");
    quorum.wait_for("in-doubt");
    std::mem::take(&mut quorum.nodes).into_values().for_each(Node::stop);
}

#[test]
fn a_node_with_a_new_disk_votes_again() {
    let mut quorum = Quorum::start();
    quorum.decide(&register());
    let (leader, _) = quorum.decide(&create("before"));
    let mut others = (0..3).map(BrokerId).filter(|node| *node != leader);
    let (lost, other) = (others.next().unwrap(), others.next().unwrap());
    // Wait until the leader has the node's address, so that it will quickly detect that the old process is gone.
    while quorum.nodes[&leader].handle.image().member(lost).is_none() {
        quorum.committed.recv_timeout(WAIT_MAX).unwrap();
    }
    // Clone the listener to keep the port bound during the restart. Otherwise the OS could give it to another test.
    let listener = quorum.nodes[&lost].listener.try_clone().unwrap();
    quorum.nodes.remove(&lost).unwrap().stop();
    quorum.start_node(lost, listener);
    quorum.wait_for("before");
    // Wait until the restarted node is a voter again, because the rest of the test needs it for a majority.
    let votes = |quorum: &Quorum| {
        let status = quorum.nodes[&leader].handle.quorum();
        status.voters.iter().any(|voter| voter.node() == lost)
    };
    while !votes(&quorum) {
        quorum.decide(&create("between"));
    }
    quorum.nodes.remove(&other).unwrap().stop();
    quorum.decide(&create("after"));
    quorum.wait_for("after");
    std::mem::take(&mut quorum.nodes).into_values().for_each(Node::stop);
}

#[test]
fn heartbeats_go_on_while_the_controllers_threads_are_busy() {
    // How long the test blocks a controller thread: longer than both the election timeout and the keep-alive ping
    // timeout.
    const BUSY: Duration = Duration::from_secs(5);
    let mut quorum = Quorum::start();
    let (_, registered) = quorum.decide(&register());
    let CommandReply::BrokerRegistered { epoch } = registered else { panic!("{registered:?}") };
    let (leader, _) = quorum.decide(&create("before"));
    quorum.wait_for("before");
    let term = quorum.nodes[&leader].handle.quorum().epoch;
    // `occupy` keeps a node's controller thread blocked in a response callback, until the returned sender is dropped.
    let occupy = |node: &Node| {
        let (release, released) = mpsc::sync_channel(0);
        node.handle.submit(Command::DescribeQuorum, Box::new(move |_| released.iter().collect()));
        release.send(()).unwrap();
        release
    };
    let (_open, silent) = mpsc::channel::<()>();
    let stay_busy = || silent.recv_timeout(BUSY).unwrap_err();
    let busy = occupy(&quorum.nodes[&leader]);
    stay_busy();
    drop(busy);

    let followers = || quorum.nodes.iter().filter(|(id, _)| **id != leader).map(|(_, node)| node);
    let busy: Vec<_> = followers().map(occupy).collect();
    stay_busy();
    for follower in followers() {
        let heartbeat = Heartbeat { broker: BROKER, epoch, applied: EndOffset(0) };
        let (sender, answer) = mpsc::channel();
        follower.handle.heartbeat(heartbeat, Box::new(move |state| sender.send(state).unwrap()));
        assert_eq!(answer.recv_timeout(10 * BUSY), Ok(Ok(crate::SessionState::Active)));
    }
    drop(busy);
    assert_eq!(quorum.decide(&create("after")).0, leader);
    assert_eq!(quorum.nodes[&leader].handle.quorum().epoch, term);
    std::mem::take(&mut quorum.nodes).into_values().for_each(Node::stop);
}
