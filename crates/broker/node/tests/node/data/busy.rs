//! Tests that slow disk work on one partition blocks no requests, either for that partition or for others.

use super::moves::request_move_of;
use super::{batch, create, outcomes, produce_request};
use crate::support::{Broker, Options};
use headwater_log::{
    DirEntry, Disk, DiskError, DiskFile, DiskTask, LockError, LockGuard, MemoryDisk, OpenMode,
    QueueFull, Space,
};
use headwater_node::{Outbox, Partition};
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_types::{EndOffset, ErrorCode};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

/// The timeout for waiting on another thread. It is longer than any test takes, so reaching it means a deadlock.
const IN_VAIN: Duration = Duration::from_secs(10);

/// Blocks the first thread that reaches a chosen disk operation, until the test releases it. The test's own thread is
/// never blocked.
#[derive(Debug)]
struct Gate {
    own: ThreadId,
    at: Stop,
    reached: Mutex<Option<Sender<()>>>,
    may_go: Mutex<Receiver<()>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Stop {
    /// The thread syncs a directory.
    FolderSync,
    /// Stop the thread when it deletes a partition's directory.
    Deletion,
}

impl Gate {
    /// Creates a gate that blocks another thread at `at`. Also returns a receiver that signals the thread's arrival,
    /// and a sender that releases the thread.
    fn new(at: Stop) -> (Arc<Self>, Receiver<()>, Sender<()>) {
        let (reached, told) = channel();
        let (let_go, may_go) = channel();
        let (reached, may_go) = (Mutex::new(Some(reached)), Mutex::new(may_go));
        (Arc::new(Self { own: thread::current().id(), at, reached, may_go }), told, let_go)
    }

    fn pass(&self, at: &Stop) {
        if self.at == *at
            && thread::current().id() != self.own
            && let Some(reached) = self.reached.lock().expect("no panic").take()
        {
            reached.send(()).expect("the test waits");
            let may_go = self.may_go.lock().expect("no panic").recv_timeout(IN_VAIN);
            may_go.expect("the test waits for the thread that waits for it");
        }
    }
}

#[derive(Debug)]
struct SlowDisk {
    disk: MemoryDisk,
    gate: Arc<Gate>,
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open(path, mode)
    }
    fn open_shared(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open_shared(path)
    }
    fn forget_shared(&self, path: &Path) {
        self.disk.forget_shared(path);
    }
    fn list(&self, log_dir: &Path) -> Result<Vec<DirEntry>, DiskError> {
        self.disk.list(log_dir)
    }
    fn create_folder(&self, log_dir: &Path) -> Result<(), DiskError> {
        self.disk.create_folder(log_dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        if to.to_string_lossy().ends_with("-delete") {
            self.gate.pass(&Stop::Deletion);
        }
        self.disk.rename(from, to)
    }
    fn run(&self, task: &DiskTask) -> Result<(), DiskError> {
        if matches!(task, DiskTask::SyncFolder(_)) {
            self.gate.pass(&Stop::FolderSync);
        }
        self.disk.run(task)
    }
    fn submit(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        self.disk.submit(token, task)
    }
    fn space(&self, path: &Path) -> Result<Space, DiskError> {
        self.disk.space(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
}

/// A batch of one small record.
pub(super) fn small() -> Vec<ValidBatch> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { value: Some(b"x"), ..NewRecord::default() }).expect("small");
    vec![batch.finish().expect("a batch")]
}

fn broker(gate: Arc<Gate>, log_dirs: u8) -> Broker {
    let wrap_disk = Box::new(|disk| Arc::new(SlowDisk { disk, gate }) as Arc<dyn Disk>);
    Broker::start_with(Options { folders: log_dirs, wrap_disk, ..Options::default() })
}

#[test]
fn records_are_appended_and_committed_while_retention_syncs() {
    let (gate, told, let_go) = Gate::new(Stop::FolderSync);
    let mut broker = broker(gate, 1);
    create(&mut broker, "t", 2, &[("segment.bytes", "1048576"), ("retention.bytes", "1000000")]);
    for number in 0..4 {
        let value = format!("{number} {}", "x".repeat(900_000));
        let request = produce_request(-1, vec![(0, batch(&broker, &[&value], None))]);
        assert_eq!(outcomes(&broker.request(9, &request)), [(0, ErrorCode::None, number)]);
    }
    let view = broker.node.view();
    let partitions: Vec<Arc<Partition>> = view.partitions.values().cloned().collect();
    let (node, now) = (Arc::clone(&broker.node), broker.now);
    thread::scope(|scope| {
        let retention = scope.spawn(move || {
            assert!(node.apply_retention(now, &mut Outbox::new()).is_empty());
        });
        told.recv_timeout(IN_VAIN).expect("a segment is to go");
        let mut out = Outbox::new();
        for (first, second) in [(5, 1), (6, 2)] {
            for (partition, end) in partitions.iter().zip([first, second]) {
                let appended = partition.append(small(), None, now, &mut out).expect("appended");
                assert_eq!(appended.end, EndOffset(end));
            }
            broker.node.end_round(&mut out);
            let completion = broker.disk.run_submitted().expect("a sync was begun");
            broker.node.complete(completion, &mut out);
            for (partition, end) in partitions.iter().zip([first, second]) {
                assert!(partition.is_committed(EndOffset(end)).expect("led here"));
            }
        }
        let_go.send(()).expect("it waits");
        retention.join().expect("no panic");
    });
    assert_eq!(partitions[0].status().segments, Some(2));
}

#[test]
fn requests_wait_for_the_end_of_a_move_and_those_for_other_partitions_do_not() {
    let (gate, told, let_go) = Gate::new(Stop::Deletion);
    let mut broker = broker(gate, 2);
    for topic in ["moving", "other"] {
        create(&mut broker, topic, 1, &[]);
    }
    let request = |broker: &Broker, topic: &str| {
        let mut request = produce_request(-1, vec![(0, batch(broker, &["a"], None))]);
        request.topic_data[0].name = topic.into();
        request
    };
    let first = request(&broker, "moving");
    assert_eq!(outcomes(&broker.request(9, &first)), [(0, ErrorCode::None, 0)]);
    broker.hold_tasks(true);
    assert_eq!(request_move_of(&mut broker, "/logs-1", "moving", 0), ErrorCode::None);
    // Append a record during the move. The old log directory must fsync this record, and the new log directory must
    // fsync later ones.
    let view = broker.node.view();
    let moving = view.partitions.values().find(|one| &**one.name() == "moving").expect("held here");
    moving.append(small(), None, broker.now, &mut Outbox::new()).expect("appended");
    broker.do_one_task_concurrently(|broker| {
        told.recv_timeout(IN_VAIN).expect("the move ends");
        let (moving, other) = (request(broker, "moving"), request(broker, "other"));
        broker.send(9, &moving);
        assert!(broker.response::<ProduceRequest>(9).is_none());
        let connection = broker.connect();
        let response = broker.request_on(connection, 9, &other);
        assert_eq!(outcomes(&response), [(0, ErrorCode::None, 0)]);
        let_go.send(()).expect("it waits");
    });
    let response = broker.response::<ProduceRequest>(9).expect("the move has ended");
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 2)]);
    assert_eq!(moving.log_dir().path(), Path::new("/logs-1"));
}
