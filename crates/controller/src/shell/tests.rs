//! End-to-end tests of the controller. Each controller has its own directory.

use super::*;
use crate::core::{Committed, SnapshotEvery};
use crate::driver::{ControllerOptions, OpenError};
use crate::first_start::{MetadataDirRecord, Stage, Voter, VoterSet};
use headwater_log::{Disk, DiskOptions, MemoryDisk, RealDisk};
use headwater_metadata::command::{
    Command, CommandError, CommandReply, CreateTopics, DeleteTopics, InitializeCluster, NewTopic,
    RegisterBroker, TopicRef,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_types::{BrokerId, ErrorCode, Uuid};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

/// The timeout for waits in these tests. It is generous, because only a failing test reaches it.
const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(120);

fn options(dir: &Path) -> ControllerOptions {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    ControllerOptions {
        disk,
        log_folder: dir.to_owned(),
        node: BrokerId(0),
        initialize: InitializeCluster {
            cluster_id: "first".into(),
            features: vec![("headwater.version".into(), 1)],
        },
        policy: Policy::free(),
        snapshot_every: SnapshotEvery::default(),
    }
}

struct Running {
    handle: ControllerHandle,
    thread: JoinHandle<()>,
    /// The updates that the `on_committed` callback has received.
    followed: Arc<Mutex<Vec<Committed>>>,
}

fn start(options: ControllerOptions) -> Running {
    let followed = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&followed);
    let on_committed = move |committed: &Committed| seen.lock().unwrap().push(committed.clone());
    let (handle, thread) = ControllerHandle::start(options, Box::new(on_committed)).unwrap();
    Running { handle, thread, followed }
}

impl Running {
    fn submit(&self, command: Command) -> Result<CommandReply, CommandError> {
        let (sender, receiver) = mpsc::channel();
        self.handle.submit(command, Box::new(move |outcome| sender.send(outcome).unwrap()));
        receiver.recv_timeout(WAIT_MAX).unwrap()
    }

    fn stop(self) -> Arc<Image> {
        let image = self.handle.image();
        self.handle.shutdown();
        self.thread.join().unwrap();
        assert_eq!(self.handle.failure(), None);
        let refused = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&refused);
        let answer = move |outcome| *slot.lock().unwrap() = Some(outcome);
        self.handle.submit(register(1), Box::new(answer));
        let outcome = refused.lock().unwrap().take().expect("answered at once");
        assert_eq!(outcome.unwrap_err().code, ErrorCode::NotController);
        image
    }

    /// Simulates a crash by copying the running controller's metadata files into a new directory.
    fn crashed_copy(&self, dir: &Path) -> tempfile::TempDir {
        let copy = tempfile::tempdir().unwrap();
        let from = dir.join("__cluster_metadata-0");
        let to = copy.path().join("__cluster_metadata-0");
        std::fs::create_dir(&to).unwrap();
        for entry in std::fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
        copy
    }
}

fn register(id: i32) -> Command {
    Command::RegisterBroker(RegisterBroker {
        broker: BrokerId(id),
        cluster_id: None,
        incarnation_id: Uuid([id as u8 + 1; 16]),
        endpoints: Vec::new(),
        features: vec![(
            "headwater.version".into(),
            headwater_metadata::image::FeatureRange { min_level: 1, max_level: 1 },
        )],
        rack: None,
        log_dirs: vec![Uuid([0x40 + id as u8; 16])],
        fenced: false,
    })
}

fn create(names: impl IntoIterator<Item = String>) -> Command {
    let topics = names.into_iter().map(|name| NewTopic { name, ..NewTopic::default() }).collect();
    Command::CreateTopics(CreateTopics { topics, validate_only: false })
}

fn content(image: &Image) -> Vec<headwater_metadata::record::MetadataRecord> {
    image.to_records().collect()
}

#[test]
fn metadata_survives_a_clean_stop_and_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(options(dir.path()));
    assert_eq!(running.handle.image().cluster_id().map(|id| &**id), Some("first"));
    running.submit(register(0)).unwrap();
    let reply = running.submit(create(["a".into(), "b".into(), "not good".into()])).unwrap();
    let CommandReply::TopicsCreated(results) = reply else { panic!("{reply:?}") };
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 2);
    // The topic must already be visible, because the controller publishes the new image before it responds.
    assert!(running.handle.image().topic_named("a").is_some());
    let before = running.stop();

    let mut other = options(dir.path());
    other.initialize.cluster_id = "second".into();
    let running = start(other);
    assert_eq!(content(&running.handle.image()), content(&before));
    assert_eq!(running.handle.quorum().epoch.0, 2);
    assert_eq!(running.handle.quorum().leader, Some(1));
    let topics = vec![TopicRef::Name("a".into())];
    running.submit(Command::DeleteTopics(DeleteTopics { topics })).unwrap();
    let before = running.handle.image();
    assert!(before.topic_named("a").is_none());
    let copy = running.crashed_copy(dir.path());
    running.submit(create(["after the copy".into()])).unwrap();
    running.stop();

    let running = start(options(copy.path()));
    assert_eq!(content(&running.handle.image()), content(&before));
    running.stop();
}

#[test]
fn the_log_stays_short_with_ten_thousand_topics() {
    let dir = tempfile::tempdir().unwrap();
    let mut small = options(dir.path());
    small.snapshot_every = SnapshotEvery { entries: 100, bytes: u64::MAX };
    let running = start(small.clone());
    running.submit(register(0)).unwrap();
    for batch in 0..100 {
        // Each request creates 100 single-partition topics, which makes 200 metadata records.
        let names = (0..100).map(|number| format!("topic-{batch}-{number}"));
        running.submit(create(names)).unwrap();
    }
    let one_by_one = 400;
    for number in 0..one_by_one {
        running.submit(create([format!("single-{number}")])).unwrap();
    }
    let before = running.stop();
    assert_eq!(before.topic_count(), 10_000 + one_by_one);

    let metadata = dir.path().join("__cluster_metadata-0");
    let files: Vec<_> = std::fs::read_dir(&metadata)
        .unwrap()
        .map(|entry| entry.unwrap())
        .map(|entry| (entry.file_name().into_string().unwrap(), entry.metadata().unwrap().len()))
        .collect();
    let snapshots = files.iter().filter(|(name, _)| name.ends_with(".checkpoint")).count();
    assert_eq!(snapshots, 2);
    let log: u64 =
        files.iter().filter(|(name, _)| name.ends_with(".log")).map(|(_, length)| length).sum();
    // Snapshots let old entries be deleted, so at most 300 entries of about 200 bytes should remain. The limit here has
    // a wide margin.
    assert!(log < 200_000, "{files:?}");

    let running = start(small);
    assert_eq!(content(&running.handle.image()), content(&before));
    // After the restart, the first published update holds the whole snapshot, as one delta from an empty image.
    let followed = running.followed.lock().unwrap();
    assert!(followed[0].delta.topics_created.len() > 10_000);
    drop(followed);
    running.stop();
}

#[test]
fn each_published_delta_continues_from_the_previous_image() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(options(dir.path()));
    running.submit(register(0)).unwrap();
    for number in 0..20 {
        running.submit(create([format!("t{number}")])).unwrap();
    }
    let topics = vec![TopicRef::Name("t3".into())];
    running.submit(Command::DeleteTopics(DeleteTopics { topics })).unwrap();
    let followed = running.followed.lock().unwrap();
    let mut previous = Image::default();
    let mut known = std::collections::BTreeSet::new();
    for committed in followed.iter() {
        assert_eq!(*committed.delta, headwater_metadata::image::delta(&previous, &committed.image));
        assert!(committed.image.position().end > previous.position().end);
        known.extend(committed.delta.topics_created.iter().map(|topic| topic.id));
        for topic in &committed.delta.topics_deleted {
            assert!(known.remove(&topic.id));
        }
        previous = Image::clone(&committed.image);
    }
    assert_eq!(known.len(), 19);
    let mut again = ImageBuilder::new(&Image::default());
    for record in previous.to_records() {
        again.apply(&record).unwrap();
    }
    assert_eq!(again.finish(previous.position()), previous);
    drop(followed);
    running.stop();
}

#[test]
fn many_callers_share_the_thread() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(options(dir.path()));
    running.submit(register(0)).unwrap();
    let running = Arc::new(running);
    let callers: Vec<_> = (0..4)
        .map(|caller| {
            let running = Arc::clone(&running);
            std::thread::spawn(move || {
                for number in 0..50 {
                    running.submit(create([format!("c{caller}-{number}")])).unwrap();
                }
            })
        })
        .collect();
    for caller in callers {
        caller.join().unwrap();
    }
    let Ok(running) = Arc::try_unwrap(running) else { panic!("still shared") };
    assert_eq!(running.stop().topic_count(), 200);
}

#[test]
fn an_unusable_metadata_directory_is_rejected_at_start() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(options(dir.path()));
    running.submit(register(0)).unwrap();
    running.stop();
    let state = dir.path().join("__cluster_metadata-0/raft-state");
    std::fs::write(&state, b"damaged").unwrap();
    let refused = ControllerHandle::start(options(dir.path()), Box::new(|_| {}));
    let Err(error) = refused else { panic!("it started") };
    assert!(matches!(error, StartError::Open(OpenError::Storage(_))));
    assert!(error.to_string().contains("raft-state is damaged"), "{error}");
}

#[test]
fn a_voter_of_a_larger_quorum_does_not_start_alone() {
    let disk = MemoryDisk::new();
    let dir = Path::new("/data/__cluster_metadata-0");
    disk.create_folder(Path::new("/data")).unwrap();
    disk.create_folder(dir).unwrap();
    let mut alone = options(Path::new("/data"));
    alone.disk = Arc::new(disk.clone());
    let voter = |node| Voter { node: BrokerId(node), folder: Uuid([node as u8 + 1; 16]) };
    let set = |nodes: std::ops::Range<i32>| VoterSet {
        recovered_term: 0,
        cluster_id: "c".into(),
        voters: nodes.map(voter).collect(),
    };
    for stage in [Stage::Prepared(set(0..3)), Stage::Committed(set(0..3))] {
        let record = MetadataDirRecord { folder: voter(0).folder, cluster_id: "c".into(), stage };
        record.save(&disk, dir).unwrap();
        let Err(error) = ControllerHandle::start(alone.clone(), Box::new(|_| {})) else {
            panic!("it started")
        };
        let text = error.to_string();
        assert!(text.contains("a quorum with nodes 1, 2"), "{text}");
        assert_eq!(disk.list(dir).unwrap().len(), 1, "nothing was written");
    }
    let stage = Stage::Committed(set(0..1));
    let record = MetadataDirRecord { folder: voter(0).folder, cluster_id: "c".into(), stage };
    record.save(&disk, dir).unwrap();
    start(alone).stop();
}

#[test]
fn a_full_disk_delays_commands_and_loses_none() {
    let disk = MemoryDisk::new();
    let mut on_memory = options(Path::new("/data"));
    on_memory.disk = Arc::new(disk.clone());
    let running = start(on_memory.clone());
    running.submit(register(0)).unwrap();
    // Limit the disk so that it fills up partway through the commands below.
    disk.plan_failures(|plan| plan.capacity_bytes = Some(8_000));
    let (sender, receiver) = mpsc::channel();
    for number in 0..100 {
        let sender = sender.clone();
        let answer = move |outcome| sender.send((number, outcome)).unwrap();
        running.handle.submit(create([format!("t{number}")]), Box::new(answer));
    }
    let reason = loop {
        match running.handle.stalled() {
            Some(reason) => break reason,
            None => std::thread::yield_now(),
        }
    };
    assert!(reason.contains("__cluster_metadata-0"), "{reason}");
    assert_eq!(running.handle.failure(), None);
    disk.plan_failures(|plan| plan.capacity_bytes = None);
    for expected in 0..100 {
        let (number, outcome) = receiver.recv_timeout(WAIT_MAX).unwrap();
        assert_eq!(number, expected);
        assert!(outcome.is_ok());
    }
    assert_eq!(running.handle.stalled(), None);
    let before = running.stop();
    assert_eq!(before.topic_count(), 100);
    let running = start(on_memory);
    assert_eq!(content(&running.handle.image()), content(&before));
    running.stop();

    let full = MemoryDisk::new();
    full.plan_failures(|plan| plan.capacity_bytes = Some(10));
    let mut hopeless = options(Path::new("/data"));
    hopeless.disk = Arc::new(full);
    let refused = ControllerHandle::start(hopeless, Box::new(|_| {}));
    let Err(error) = refused else { panic!("it started") };
    assert!(error.to_string().contains("/data"), "{error}");
}

#[test]
fn a_command_of_a_higher_level_gets_its_reply() {
    let directory = tempfile::tempdir().unwrap();
    let running = start(options(directory.path()));
    let reply = running.submit(Command::CreateAcls(Vec::new()));
    assert_eq!(reply, Ok(CommandReply::Items(Vec::new())));
    running.stop();
}

#[test]
fn a_second_controller_in_the_same_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let first = start(options(dir.path()));
    let second = ControllerHandle::start(options(dir.path()), Box::new(|_| {}));
    assert!(second.is_err_and(|error| error.to_string().contains("another controller uses it")));
    first.stop();
    start(options(dir.path())).stop();
}
