//! The brokers that write a scenario, and those that continue from it.

use headwater_broker::testing::TestBroker;
use headwater_harness::child::{Process, TimeLimited};
use headwater_harness::wait::block_until;
use headwater_producer::{BlockingTransactionalProducer, ProducerConfig, Record};
use serde_json::Value;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The archives that have the scenarios.
const FORMATS: [u32; 3] = [4, 5, 6];

/// Only a failing test waits for this long.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// A broker that continues has its clock this far ahead, so data that would expire fails its test today.
const TEN_YEARS: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// A mirror keeps the address of its source, and tries it until a test changes it. So no other test may use these ports.
pub const PORTS: [u16; 2] = [24_792, 24_793];

/// The metadata keeps these addresses of two brokers and a controller, so the same rule applies.
pub const BALANCER_PORTS: [u16; 3] = [24_794, 24_795, 24_796];

pub const SETTINGS: [(&str, &str); 7] = [
    ("log.retention.ms", "-1"),
    ("offsets.retention.minutes", "2147483647"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("group.share.record.lock.duration.ms", "60000"),
    // The metadata is then in a snapshot as well as in the log.
    ("metadata.log.max.record.bytes.between.snapshots", "500"),
];

/// The unpacked contents of each archive.
pub fn archives() -> impl Iterator<Item = TempDir> {
    archives_since(FORMATS[0])
}

/// The same for a scenario that the archives before format `first` lack.
pub fn archives_since(first: u32) -> impl Iterator<Item = TempDir> {
    assert!(FORMATS.contains(&first));
    let formats = FORMATS.into_iter().filter(move |format| *format >= first);
    formats.map(|format| crate::old_data::unpack(format, "killed").0)
}

/// A broker and its command line. Dropping it kills the broker.
pub enum Node {
    Released {
        _process: Process,
        bootstrap: String,
    },
    Current(Box<TestBroker>),
    /// The address of a broker in a `TestCluster`, which owns the broker.
    Member(String),
}

impl Node {
    /// Starts the release that `cargo xtask old-data` names. Without one it starts this version, on a free port and
    /// a temporary directory.
    pub fn empty(directory: &Path, port: u16, settings: &[(&str, &str)]) -> Self {
        let settings = [&SETTINGS, settings].concat();
        let Some(program) = std::env::var_os("OLD_DATA_BROKER") else {
            return Self::Current(Box::new(TestBroker::start_with(settings)));
        };
        let bootstrap = format!("127.0.0.1:{port}");
        let mut command = Command::new(program);
        command.env_clear().args(["--log-level=warn", "--set=metrics.listener="]);
        command.arg(format!("--set=listeners=PLAINTEXT://{bootstrap}"));
        command.arg(format!("--set=log.dirs={}", directory.display()));
        command.args(settings.iter().map(|(name, value)| format!("--set={name}={value}")));
        let node = Self::Released { _process: command.start(), bootstrap };
        node.wait_for("topic list -o json", |topics| topics.contains("topics"));
        node
    }

    /// Starts this version on a log directory from an archive.
    pub fn upgraded(directory: &Path, settings: &[(&str, &str)]) -> Self {
        Self::upgraded_after(directory, settings, |_| {})
    }

    /// The same, but first calls `prepare` with the broker's address.
    pub fn upgraded_after(
        directory: &Path,
        settings: &[(&str, &str)],
        prepare: impl FnOnce(&str),
    ) -> Self {
        let mut broker = TestBroker::start_with(SETTINGS);
        broker.lose_disk();
        prepare(broker.bootstrap());
        std::fs::rename(directory, broker.log_dir()).unwrap();
        settings.iter().for_each(|(name, value)| broker.set(name, value));
        broker.advance(TEN_YEARS);
        broker.restart();
        Self::Current(Box::new(broker))
    }

    /// Stops an upgraded broker, verifies its files, and starts it on them.
    pub fn restart(&mut self) {
        let Self::Current(broker) = self else { unreachable!("a release only writes") };
        broker.restart();
    }

    pub fn bootstrap(&self) -> &str {
        match self {
            Self::Released { bootstrap, .. } | Self::Member(bootstrap) => bootstrap,
            Self::Current(broker) => broker.bootstrap(),
        }
    }

    /// Exit code, standard output and standard error of a command.
    pub fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let program = std::env::var_os("OLD_DATA_CLI");
        let mut command = Command::new(program.unwrap_or(env!("CARGO_BIN_EXE_headwater").into()));
        command.env_clear().env("HEADWATER_PROFILES", "/nonexistent");
        command.args(line.split(' ')).args(["-b", self.bootstrap()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.start();
        process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = process.output();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    }

    #[track_caller]
    pub fn printed(&self, line: &str) -> String {
        let (code, out, errors) = self.run(line, "");
        assert_eq!(code, 0, "{line}: {out}{errors}");
        out
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.printed(&format!("{line} -o json"))).unwrap()
    }

    /// Repeats a command until it succeeds with the expected output.
    #[track_caller]
    pub fn wait_for(&self, line: &str, is_expected: impl Fn(&str) -> bool) {
        self.wait_until(line, |code, out| code == 0 && is_expected(out));
    }

    /// Repeats a command until its exit code and its output are the expected ones.
    #[track_caller]
    pub fn wait_until(&self, line: &str, is_expected: impl Fn(i32, &str) -> bool) {
        block_until(|| {
            let (code, out, errors) = self.run(line, "");
            if is_expected(code, &out) {
                return Ok(());
            }
            Err(format!("{line}: {out}{errors}"))
        });
    }

    /// Waits until a topic's committed records are exactly these, each as `OFFSET=VALUE,`.
    #[track_caller]
    pub fn expect_records(&self, topic: &str, records: &str) {
        let line = format!("consume {topic} -e --read-committed --format %o=%s,");
        self.wait_for(&line, |found| found == records);
    }

    #[track_caller]
    pub fn produce(&self, topic: &str, lines: &str) {
        let (code, _, errors) = self.run(&format!("produce {topic}"), lines);
        assert_eq!(code, 0, "{errors}");
    }

    /// Uses two offsets: one for an aborted record, and one for its marker.
    pub fn produce_aborted(&self, topic: &str) {
        let config = ProducerConfig::new(self.bootstrap());
        BlockingTransactionalProducer::new(config, "aborter").unwrap().wait(async |producer| {
            let transaction = producer.begin();
            transaction.send(Record::to(topic).value("aborted")).await.unwrap().await.unwrap();
            transaction.abort().await.unwrap();
        });
        self.wait_for("transaction list -o json", |list| list.contains("CompleteAbort"));
    }
}
