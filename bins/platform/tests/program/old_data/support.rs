//! Runs a platform on a scenario's directory, and waits for its results.

use crate::support::{Running, ask, program};
use headwater_consumer::client::admin::{CreateTopics, DeleteGroups, NewTopic};
use headwater_consumer::{AdminClient, Consumer, ConsumerConfig, Isolation, Record, StartAt};
use headwater_harness::child::TimeLimited;
use serde_json::Value;
use std::ffi::OsString;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The archives in `tests/old-data`.
const FORMATS: [u32; 4] = [3, 4, 5, 6];

pub const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

const THIS_VERSION: &str = env!("CARGO_BIN_EXE_headwater-platform");

/// Paths are relative, internal topics are small, and records and offsets never expire.
const BROKER: &str = "--set log.dirs=data --set metrics.listener= --set log.retention.ms=-1 \
    --set offsets.retention.minutes=2147483647 --set offsets.topic.num.partitions=1 \
    --set transaction.state.log.num.partitions=1";

/// A broker and a worker, with limits that outlast the stalls of a busy machine.
pub const CONNECT: &str = "--without registry,sql,rest,console --broker-listen 0 --connect-listen 0 \
    --connect-set session.timeout.ms=60000 --connect-set offset.flush.timeout.ms=60000 \
    --connect-set task.shutdown.graceful.timeout.ms=100000";

const ALL_VARIABLES: &str = " --connect-set config.providers=env \
    --connect-set config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";

pub const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

/// The numbers of a round's input records.
pub fn input(round: i64) -> Range<i64> {
    round * 12..(round + 1) * 12
}

/// The numbers of this round and all earlier ones.
pub fn input_through(round: i64) -> Range<i64> {
    0..input(round).end
}

/// A program and its working directory.
pub struct Platform {
    program: OsString,
    directory: TempDir,
    /// The archive that has filled the directory.
    #[cfg_attr(not(all(target_os = "linux", feature = "iceberg")), expect(dead_code))]
    pub format: Option<u32>,
}

impl Platform {
    /// This version on an empty directory.
    pub fn empty() -> Self {
        Platform { program: THIS_VERSION.into(), directory: TempDir::new().unwrap(), format: None }
    }

    /// Runs `write` on an empty directory. `cargo xtask old-data` names the program, and a place for the result.
    pub async fn record(scenario: &str, write: impl AsyncFnOnce(&Platform)) {
        let program = std::env::var_os("OLD_DATA_PLATFORM").unwrap_or(THIS_VERSION.into());
        let platform = Platform { program, ..Platform::empty() };
        write(&platform).await;
        if let Some(out) = std::env::var_os("OLD_DATA_OUT") {
            let (from, to) = (platform.directory.path(), Path::new(&out).join(scenario));
            output(Command::new("cp").args(["-a", "--sparse=always"]).arg(from).arg(to));
        }
    }

    /// This version on the scenario's directory from each archive.
    pub fn upgraded(scenario: &str) -> impl Iterator<Item = Platform> {
        Self::upgraded_since(FORMATS[0], scenario)
    }

    /// The same for a scenario that the archives before format `first` lack.
    pub fn upgraded_since(first: u32, scenario: &str) -> impl Iterator<Item = Platform> {
        assert!(FORMATS.contains(&first));
        FORMATS.into_iter().filter(move |format| *format >= first).map(move |format| {
            let directory = TempDir::new().unwrap();
            let archive =
                format!("{}/tests/old-data/format-{format}.tar.gz", env!("CARGO_MANIFEST_DIR"));
            // `-m` gives the files the current time, because Streams deletes state files that look abandoned.
            let arguments = ["-xmzf", &archive, "--strip-components=1", scenario];
            output(Command::new("tar").args(arguments).current_dir(&directory));
            Platform { program: THIS_VERSION.into(), directory, format: Some(format) }
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn command(&self, options: &str) -> Command {
        // New connectors need a listed provider for the scenarios' variables. Those of an archive must run without it.
        let is_new = self.format.is_none() && options.contains("--connect-listen");
        let provider = if is_new { ALL_VARIABLES } else { "" };
        let usual = program(&self.directory, &format!("{BROKER} {options}{provider}"));
        let mut command = Command::new(&self.program);
        command.env_clear().current_dir(&self.directory).args(usual.get_args());
        command.envs(usual.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }

    pub fn start(&self, options: &str) -> Running {
        Running::start(&mut self.command(options))
    }

    /// Deletes a sink's consumer group, so that only the target system has its offsets.
    pub async fn delete_group_of(&self, sink: &str) {
        let mut broker =
            self.start("--without registry,connect,sql,rest,console --broker-listen 0");
        let admin = AdminClient::from_properties([("bootstrap.servers", broker.broker())]).unwrap();
        let groups = vec![format!("connect-{sink}")];
        admin.delete_groups(DeleteGroups { groups }).await.into_values().for_each(Result::unwrap);
        stop(broker);
    }
}

/// Stops the program cleanly, and returns its log.
pub fn stop(running: Running) -> String {
    let (code, log) = running.stop();
    assert_eq!(code, 0, "{log}");
    log
}

/// The standard output of a command that must succeed.
pub fn output(command: &mut Command) -> String {
    let output = command.finish();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The directory in which a server is installed.
pub fn server_home(name: &str) -> PathBuf {
    let mut servers = Command::new(format!("{WORKSPACE}/xtask/tools/servers"));
    output(servers.args(["home", name])).trim_end().into()
}

/// Sends a request that must succeed. Null stands for an empty body.
pub fn call(address: &str, request: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = ask(address, request, "", &body);
    assert!(status < 300, "{request} {body}: {status} {text}");
    if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() }
}

pub fn get(address: &str, path: &str) -> Value {
    call(address, &format!("GET {path}"), Value::Null)
}

pub fn assert_no_connector_failed(worker: &str) {
    let statuses = get(worker, "/connectors?expand=status").to_string();
    assert!(!statuses.contains("FAILED"), "{statuses}");
}

pub async fn create_topic(bootstrap: &str, topic: &str, configs: &[(&str, &str)]) {
    let admin = AdminClient::from_properties([("bootstrap.servers", bootstrap)]).unwrap();
    let configs = configs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let topics = [(topic.to_owned(), NewTopic { configs, ..NewTopic::default() })].into();
    let created = admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
    created[topic].as_ref().unwrap();
}

/// The committed records of a topic.
pub async fn records(bootstrap: &str, topic: &str) -> Vec<Record> {
    let config = ConsumerConfig::new(bootstrap).unwrap().isolation(Isolation::ReadCommitted);
    let mut consumer = Consumer::new(config).unwrap();
    let partitions = consumer.partitions(topic).await.unwrap();
    consumer.assign(partitions.into_iter().map(|partition| (partition, StartAt::Earliest)));
    let (mut reader, mut records) = (consumer.until_end().await.unwrap(), Vec::new());
    while let Some(batch) = reader.next_batch().await.unwrap() {
        records.extend(batch);
    }
    records
}
