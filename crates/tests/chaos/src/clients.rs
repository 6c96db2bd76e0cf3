//! The programs that load, read and administer the broker: other people's clients and ours, each in a
//! process of its own (`crates/tests/foreign-clients/examples/chaos_*.rs`).

use super::book::Name;
use super::certificates::CLIENT_FILE;
use super::group::Report;
use anyhow::{Context, Result, bail};
use headwater_harness::commands;
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;
use std::time::Instant;

/// Numbers that the producers of one loader may take.
pub const PRODUCERS_EACH: u32 = 10;

/// The program that has the transactional clients.
pub const TRANSACTIONAL: &str = "chaos_transactions";

/// The program that has the clients of share groups.
pub const SHARES: &str = "chaos_shares";

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    Librdkafka,
    Rskafka,
    Headwater,
}

impl Client {
    /// These read each topic back.
    pub const FOREIGN: [Self; 2] = [Self::Librdkafka, Self::Rskafka];

    /// These form the group.
    pub const MEMBERS: [Self; 2] = [Self::Librdkafka, Self::Headwater];

    /// The clients that write to so many brokers.
    pub fn writers(brokers: usize) -> &'static [Self] {
        if brokers == 1 {
            &Self::FOREIGN
        } else {
            &[Self::Librdkafka, Self::Rskafka, Self::Headwater]
        }
    }

    /// Whether a repeat of its leaves no second copy, and keeps the order. rskafka sends a batch
    /// when the one before was acknowledged, and repeats it until it is.
    pub fn is_idempotent(self) -> bool {
        self != Self::Rskafka
    }

    fn program(self) -> &'static str {
        match self {
            Self::Librdkafka => "chaos_librdkafka",
            Self::Rskafka => "chaos_rskafka",
            Self::Headwater => "chaos_headwater",
        }
    }
}

/// Where the programs are.
pub struct Programs {
    pub(super) folder: PathBuf,
    /// What they complain of goes here.
    pub(super) log: PathBuf,
}

/// What a reader found in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// First offset that can be read, and the one behind the last.
    pub start: i64,
    pub end: i64,
    /// In the order in which they came; none where a value is not one that anybody writes.
    pub records: Vec<(i64, Option<Name>)>,
}

impl Reading {
    /// Says so if it does not lie between the log's ends, or stops before the end. (What is left
    /// out on the way is the history's business.)
    pub fn wrong_end(&self) -> Option<String> {
        let (first, last) = (self.records.first()?.0, self.records.last()?.0);
        let (start, end) = (self.start, self.end);
        (first < start || last + 1 < end)
            .then(|| format!("read from {first} to {last}, and the log goes from {start} to {end}"))
    }
}

/// How a partition stands, as a broker tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The id of the broker that leads it; -1 where none does.
    pub leader: i32,
    /// How many replicas are in sync.
    pub in_sync: usize,
    pub replicas: Vec<i32>,
}

impl Standing {
    pub fn is_in_sync(&self) -> bool {
        self.leader >= 0 && self.in_sync == self.replicas.len()
    }
}

/// What a loader said.
#[derive(Debug)]
pub enum Event {
    /// It is about to send a batch.
    Sent {
        client: Client,
        at: Instant,
        partition: i32,
        names: Vec<Name>,
    },
    Acknowledged {
        client: Client,
        at: Instant,
        partition: i32,
        /// The first value of the batch, and where each of them is.
        first: Name,
        offsets: Vec<i64>,
    },
    /// A member of the group has read a record.
    Consumed {
        client: Client,
        partition: i32,
        offset: i64,
        name: Option<Name>,
    },
    /// Any other report of a member.
    Reported {
        client: Client,
        partition: i32,
        report: Report,
    },
    Complained {
        client: Client,
        what: String,
    },
    /// Its output ended; `done` when it said so before.
    Ended {
        client: Client,
        done: bool,
    },
}

impl Programs {
    /// Builds those of these clients, and further ones.
    pub fn build(
        clients: &[Client],
        further: impl IntoIterator<Item = &'static str>,
    ) -> Result<()> {
        commands::build_clients(clients.iter().map(|client| client.program()).chain(further))
            .map(drop)
    }

    /// The programs that [`Programs::build`] has built.
    pub fn new(log: &Path) -> Result<Self> {
        let folder = commands::target_folder()?.join("debug/examples");
        Ok(Self { folder, log: log.to_owned() })
    }

    /// A path in the folder of the run.
    pub fn beside_log(&self, name: &str) -> PathBuf {
        self.log.with_file_name(name)
    }

    /// The program that has the transactional clients.
    pub fn transactional(&self) -> Result<Command> {
        self.program(TRANSACTIONAL, &[])
    }

    /// The program that has the clients of share groups.
    pub fn shares(&self) -> Result<Command> {
        self.program(SHARES, &[])
    }

    fn command(&self, client: Client, words: &[&str]) -> Result<Command> {
        self.program(client.program(), words)
    }

    fn program(&self, name: &str, words: &[&str]) -> Result<Command> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut command = Command::new(self.folder.join(name));
        command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        let secure = Some(self.beside_log(CLIENT_FILE)).filter(|file| file.exists());
        command.envs(secure.map(|file| ("CHAOS_CLIENT_FILE", file)));
        Ok(command)
    }

    /// Starts a writer or a member; what it says goes to `events`.
    pub fn start(&self, client: Client, words: &[&str], events: &Sender<Event>) -> Result<Loader> {
        let mut command = self.command(client, words)?;
        let mut child = command.stdin(Stdio::piped()).spawn().context("starting a client")?;
        let input = child.stdin.take();
        let output = child.stdout.take().context("the output is piped")?;
        let events = events.clone();
        let listener = std::thread::spawn(move || listen(client, output, &events));
        Ok(Loader { child, input, listener: Some(listener) })
    }

    /// Reads a whole topic.
    pub fn read(
        &self,
        client: Client,
        bootstrap: &str,
        topic: &str,
        partitions: i32,
    ) -> Result<Vec<Reading>> {
        let count = partitions.to_string();
        let mut command = self.command(client, &["read", bootstrap, topic, &count])?;
        let mut child = command.spawn().context("starting a reader")?;
        let output = child.stdout.take().context("the output is piped")?;
        let mut readings = vec![Reading::default(); usize::try_from(partitions)?];
        let mut done = false;
        for line in BufReader::new(output).lines() {
            let line = line?;
            done |= line == "done";
            take(&line, &mut readings);
        }
        let status = child.wait()?;
        if !done || !status.success() {
            bail!("{client:?} could not read {topic}: {status}; see {}", self.log.display());
        }
        Ok(readings)
    }

    /// Begins to create a topic.
    pub fn create(
        &self,
        bootstrap: &str,
        topic: &str,
        partitions: i32,
        replicas: usize,
        configs: &[&str],
    ) -> Result<Child> {
        let counts = [partitions.to_string(), replicas.to_string()];
        let words = [&["create", bootstrap, topic, &counts[0], &counts[1]], configs].concat();
        Ok(self.command(Client::Librdkafka, &words)?.spawn()?)
    }

    /// Begins to delete a topic.
    pub fn delete(&self, bootstrap: &str, topic: &str) -> Result<Child> {
        Ok(self.command(Client::Librdkafka, &["delete", bootstrap, topic])?.spawn()?)
    }

    /// All topics, and their partitions.
    pub fn topics(&self, bootstrap: &str) -> Result<BTreeMap<String, Vec<Standing>>> {
        let output = self.command(Client::Librdkafka, &["topics", bootstrap])?.output()?;
        if !output.status.success() {
            bail!("no list of topics: {}; see {}", output.status, self.log.display());
        }
        let said = String::from_utf8(output.stdout)?;
        Ok(said.lines().filter_map(topic).collect())
    }
}

/// A writer or a member at work.
pub struct Loader {
    child: Child,
    input: Option<ChildStdin>,
    listener: Option<JoinHandle<()>>,
}

impl Loader {
    /// Tells it to write nothing more, and to end when all is acknowledged.
    pub fn finish(&mut self) {
        self.input.take();
    }

    /// Ends it as it is.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        Ok(())
    }

    /// Waits until it ended and everything it said was told.
    pub fn wait(mut self) -> Result<()> {
        self.child.wait()?;
        if let Some(listener) = self.listener.take() {
            let _ = listener.join();
        }
        Ok(())
    }
}

impl Drop for Loader {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn listen(client: Client, output: ChildStdout, events: &Sender<Event>) {
    let mut done = false;
    // A killed one may leave half a line: that says nothing.
    let mut output = BufReader::new(output);
    let mut line = String::new();
    while output.read_line(&mut line).is_ok_and(|bytes| bytes > 0) && line.ends_with('\n') {
        let text = line.trim_end();
        done |= text == "done";
        if text != "done" {
            let event = event(client, text)
                .unwrap_or_else(|| Event::Complained { client, what: text.to_owned() });
            if events.send(event).is_err() {
                break;
            }
        }
        line.clear();
    }
    let _ = events.send(Event::Ended { client, done });
}

fn event(client: Client, line: &str) -> Option<Event> {
    let mut words = line.split(' ');
    let kind = words.next()?;
    let partition = words.next()?.parse().ok()?;
    let reported = |report| Some(Event::Reported { client, partition, report });
    match kind {
        "gets" => reported(Report::Gets),
        "commits" => reported(Report::Commits(words.next()?.parse().ok()?)),
        "committed" => reported(Report::Committed(words.next()?.parse().ok()?)),
        "finds" => reported(Report::Finds(words.next()?.parse().ok()?)),
        "record" => {
            let offset = words.next()?.parse().ok()?;
            Some(Event::Consumed {
                client,
                partition,
                offset,
                name: name(words.next()?, partition),
            })
        }
        "send" => {
            let names = words.map(|word| name(word, partition)).collect::<Option<_>>()?;
            Some(Event::Sent { client, at: Instant::now(), partition, names })
        }
        "ack" => {
            let first = name(words.next()?, partition)?;
            let offsets = words.map(|word| word.parse().ok()).collect::<Option<_>>()?;
            Some(Event::Acknowledged { client, at: Instant::now(), partition, first, offsets })
        }
        _ => None,
    }
}

/// One line of a list of topics.
fn topic(line: &str) -> Option<(String, Vec<Standing>)> {
    let mut words = line.strip_prefix("topic ")?.split(' ');
    let name = words.next()?.to_owned();
    let standing = |word: &str| {
        let mut numbers = word.split('/');
        let (leader, in_sync) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
        let replicas = numbers.map(|id| id.parse().ok()).collect::<Option<_>>()?;
        Some(Standing { leader, in_sync, replicas })
    };
    Some((name, words.map(standing).collect::<Option<_>>()?))
}

/// The name of a value, unless it belongs to another partition.
fn name(value: &str, partition: i32) -> Option<Name> {
    let mut numbers = value.split('.');
    let producer = numbers.next()?.parse().ok()?;
    let written_to: i32 = numbers.next()?.parse().ok()?;
    let sequence = numbers.next()?.parse().ok()?;
    (written_to == partition && numbers.next().is_none()).then_some(Name { producer, sequence })
}

/// Takes one line of a reader.
fn take(line: &str, readings: &mut [Reading]) -> Option<()> {
    let mut words = line.split(' ');
    let kind = words.next()?;
    let partition: i32 = words.next()?.parse().ok()?;
    let reading = readings.get_mut(usize::try_from(partition).ok()?)?;
    let first = words.next()?.parse().ok()?;
    match kind {
        "range" => (reading.start, reading.end) = (first, words.next()?.parse().ok()?),
        "record" => reading.records.push((first, name(words.next()?, partition))),
        _ => {}
    }
    Some(())
}

/// What a program said, once it has ended: none when all was well.
pub fn ended(child: Child) -> Result<bool> {
    Ok(child.wait_with_output()?.status.success())
}

/// A file for what the programs complain of.
pub fn complaints(folder: &Path) -> Result<PathBuf> {
    let path = folder.join("clients.log");
    File::create(&path)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_of_another_partition_or_a_damaged_one_is_nobodys() {
        assert_eq!(name("12.3.45", 3), Some(Name { producer: 12, sequence: 45 }));
        for (value, partition) in [("12.3.45", 4), ("damaged", 3), ("12.3", 3), ("1.3.4.5", 3)] {
            assert_eq!(name(value, partition), None, "{value}");
        }
    }

    #[test]
    fn lines_are_read_as_they_are_printed() {
        let one = Name { producer: 12, sequence: 45 };
        let sent = event(Client::Rskafka, "send 3 12.3.45 12.3.46");
        let Some(Event::Sent { partition: 3, names, .. }) = sent else { panic!("{sent:?}") };
        assert_eq!(names, [one, Name { sequence: 46, ..one }]);
        let ack = event(Client::Rskafka, "ack 3 12.3.45 77 78");
        let Some(Event::Acknowledged { partition: 3, first, offsets, .. }) = ack else {
            panic!("{ack:?}")
        };
        assert_eq!((first, offsets), (one, vec![77, 78]));
        assert!(event(Client::Rskafka, "failed 12.3.45: no").is_none());
        assert!(event(Client::Rskafka, "send 3 12.4.45").is_none());
        let standings = vec![
            Standing { leader: 2, in_sync: 3, replicas: vec![2, 5, 1] },
            Standing { leader: -1, in_sync: 0, replicas: vec![4] },
        ];
        assert_eq!(topic("topic one-0 2/3/2/5/1 -1/0/4"), Some(("one-0".to_owned(), standings)));
        assert_eq!(topic("done"), None);
        let mut readings = vec![Reading::default(); 2];
        for line in ["range 1 0 2", "record 1 0 5.1.0", "record 1 1 damaged", "record 9 1 5.9.0"] {
            take(line, &mut readings);
        }
        let records = vec![(0, Some(Name { producer: 5, sequence: 0 })), (1, None)];
        assert_eq!(readings[1], Reading { start: 0, end: 2, records });
    }
}
