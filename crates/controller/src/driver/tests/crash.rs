//! Tests crash safety by injecting a power loss or a failed disk operation at every step of a controller's run.
//! Acknowledged changes must survive, and no change may be partly applied.

use crate::core::{Committed, SnapshotEvery};
use crate::driver::{ControllerOptions, Driver, DriverEnvironment};
use crate::storage::{SnapshotJob, StorageError};
use headwater_log::{Disk, DiskError, Fate, MemoryDisk, PendingEffect};
use headwater_metadata::command::{
    Command, CommandError, CommandReply, CreateTopics, DeleteTopics, InitializeCluster, NewTopic,
    RegisterBroker, TopicRef,
};
use headwater_metadata::decide::Policy;
use headwater_types::{BrokerId, Uuid};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// A controller under test, and the environment that collects its responses.
struct Machine {
    driver: Driver<usize>,
    env: TestEnvironment,
}

#[derive(Default)]
struct TestEnvironment {
    ids: u8,
    responses: Vec<(usize, Result<CommandReply, CommandError>)>,
}

impl DriverEnvironment for TestEnvironment {
    type Ticket = usize;

    fn now_ms(&mut self) -> i64 {
        0
    }

    fn random_id(&mut self) -> [u8; 16] {
        self.ids += 1;
        [0x20 + self.ids; 16]
    }

    fn committed(&mut self, _: &Committed) {}

    fn respond(&mut self, ticket: usize, outcome: Result<CommandReply, CommandError>) {
        self.responses.push((ticket, outcome));
    }

    fn stalled(&mut self, _: Option<&str>) {}

    fn write_snapshot(&mut self, _: SnapshotJob) {
        panic!("the image is small");
    }
}

impl Machine {
    fn open(disk: &MemoryDisk) -> Result<Self, String> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let options = ControllerOptions {
            disk,
            log_folder: "/data".into(),
            node: BrokerId(0),
            initialize: InitializeCluster { cluster_id: "c".into(), features: Vec::new() },
            policy: Policy::free(),
            snapshot_every: SnapshotEvery { entries: 4, bytes: u64::MAX },
        };
        let mut env = TestEnvironment::default();
        let driver = Driver::open(options, 7, &mut env).map_err(|error| error.to_string())?;
        Ok(Self { driver, env })
    }

    fn submit(&mut self, ticket: usize, command: &Command) -> Result<(), String> {
        self.driver.submit(ticket, command.clone(), &mut self.env);
        self.driver.work(&mut self.env).map_err(|error| error.to_string())
    }

    /// The names of the existing topics.
    fn topics(&self) -> BTreeSet<String> {
        self.driver.image().topics().map(|topic| topic.name.to_string()).collect()
    }
}

fn script() -> Vec<Command> {
    let create = |names: &[&str]| {
        let topics = names
            .iter()
            .map(|name| NewTopic { name: (*name).to_owned(), ..NewTopic::default() })
            .collect();
        Command::CreateTopics(CreateTopics { topics, validate_only: false })
    };
    let delete = |name: &str| {
        Command::DeleteTopics(DeleteTopics { topics: vec![TopicRef::Name(name.to_owned())] })
    };
    let register = Command::RegisterBroker(RegisterBroker {
        broker: BrokerId(0),
        cluster_id: None,
        incarnation_id: Uuid([3; 16]),
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        log_dirs: vec![Uuid([0x44; 16])],
        fenced: false,
    });
    vec![
        register,
        create(&["a"]),
        create(&["b", "c"]),
        delete("a"),
        create(&["d"]),
        create(&["a", "e"]),
        delete("c"),
        create(&["f"]),
        create(&["g", "h"]),
        delete("d"),
    ]
}

/// Returns an in-memory disk with an empty log directory that survives crashes.
fn disk() -> MemoryDisk {
    let disk = MemoryDisk::new();
    disk.create_folder(Path::new("/data")).unwrap();
    disk.crash(|_| Fate::Kept)
}

/// The expected topics: element `n` holds those that exist after the script's first `n` commands.
fn expected() -> Vec<BTreeSet<String>> {
    let mut machine = Machine::open(&disk()).unwrap();
    let mut states = vec![machine.topics()];
    for (ticket, command) in script().iter().enumerate() {
        machine.submit(ticket, command).unwrap();
        states.push(machine.topics());
    }
    states
}

/// Submits the script's commands until one fails. Returns how many were acknowledged.
fn run(disk: &MemoryDisk) -> usize {
    let Ok(mut machine) = Machine::open(disk) else { return 0 };
    for (ticket, command) in script().iter().enumerate() {
        if machine.submit(ticket, command).is_err() {
            break;
        }
    }
    assert!(machine.env.responses.iter().all(|(_, outcome)| outcome.is_ok()));
    machine.env.responses.len()
}

type Chooser = fn(usize, &PendingEffect) -> Fate;

/// The possible outcomes of unsynced writes in a crash.
const FATES: [(&str, Chooser); 4] = [
    ("all lost", |_, _| Fate::Lost),
    ("all kept", |_, _| Fate::Kept),
    ("every other one kept", |nth, _| if nth % 2 == 0 { Fate::Kept } else { Fate::Lost }),
    ("writes torn", |_, effect| match effect {
        PendingEffect::Write { bytes, .. } => Fate::Cut(bytes.len() / 2),
        _ => Fate::Kept,
    }),
];

#[test]
fn acknowledged_commands_survive_a_failure_at_any_operation() {
    let states = expected();
    let whole = disk();
    assert_eq!(run(&whole), script().len());
    let operations = whole.operations();
    assert!(operations > 100);
    for ordinal in 0..operations {
        let disk = disk();
        disk.plan_failures(|plan| {
            plan.by_ordinal.insert(ordinal, ErrorKind::Other);
        });
        let answered = run(&disk);
        for (name, fate) in FATES {
            let mut nth = 0;
            let found = disk.crash(|effect| {
                nth += 1;
                fate(nth, effect)
            });
            let context = format!("operation {ordinal} failed, {name}, {answered} answered");
            let machine = match Machine::open(&found) {
                Ok(machine) => machine,
                Err(error) => panic!("{context}: {error}"),
            };
            let topics = machine.topics();
            let reached = states.get(answered..).unwrap().iter().position(|state| *state == topics);
            assert!(reached.is_some(), "{context}: found {topics:?}");
            // The controller keeps working after the recovery.
            let mut machine = machine;
            for (ticket, command) in script().iter().enumerate() {
                machine.submit(ticket, command).unwrap();
            }
            assert!(machine.topics().contains("h"), "{context}");
        }
    }
}

#[test]
fn a_failed_sync_stops_the_controller_even_if_it_was_for_a_snapshot() {
    let whole = disk();
    run(&whole);
    for number in 0..whole.syncs() {
        let disk = disk();
        disk.plan_failures(|plan| plan.sync_lost = Some(number));
        let Ok(mut machine) = Machine::open(&disk) else { continue };
        let ends =
            (0..).zip(script()).any(|(ticket, command)| machine.submit(ticket, &command).is_err());
        assert!(ends, "the controller went on behind sync {number}");
    }
}

#[test]
fn a_sync_that_fails_on_a_full_disk_is_not_retried() {
    let error = |operation| DiskError::new(operation, Path::new("/data"), ErrorKind::StorageFull);
    assert!(StorageError::from(error("write")).is_full());
    assert!(!StorageError::from(error("sync")).is_full());
}
