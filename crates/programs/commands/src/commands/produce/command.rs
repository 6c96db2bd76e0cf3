//! The options of `headwater produce`, and the way of its records outside of a transaction.

use super::input::{self, Cut, Shape};
use super::parsed::Parsed;
use super::schemas::{Schemas, Writers};
use crate::commands::config::parse_pair;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::outages;
use crate::output::{Table, print};
use crate::producing::{Failed, Pace, ProducerSettings, UNTIL_SETTLED, close, parse_rate, start};
use crate::progress::Progress;
use clap::{ArgGroup, Args};
use headwater_client::AdminClient;
use headwater_producer::{Delivery, ProduceError, Producer, ProducerConfig, RecordMetadata};
use headwater_service::Signals;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

/// Records that wait for their acknowledgements, of which the outcome is kept.
const WAITING_MAX: usize = 100_000;

/// Records that are read ahead at most. With `--rate` it is those of a second, because a command that is asked to
/// end sends them first.
const READ_AHEAD: usize = 1_000;

/// Writes records.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("objects").conflicts_with_all(["key_separator", "json_lines", "whole_files", "raw"]))]
pub struct Produce {
    /// The topic's name; brokers that allow it create a missing one
    pub(super) topic: String,

    /// Files to read instead of standard input, which is also called -
    files: Vec<PathBuf>,

    /// The key of every record
    #[arg(long, short, value_name = "KEY", conflicts_with = "key_separator")]
    pub(super) key: Option<String>,

    /// Each line begins with its key, and this text ends that, e.g. : or \t
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = parse_separator)]
    key_separator: Option<String>,

    /// Each line is a JSON object: key, value, headers, partition, timestamp
    #[arg(long, conflicts_with_all = ["key_separator", "whole_files"])]
    json_lines: bool,

    /// The input is CSV with a header row, and each row becomes a JSON object
    #[arg(long, group = "objects")]
    csv: bool,

    /// The character between the cells, e.g. ; or \t [default: the header's]
    #[arg(long, value_name = "CHARACTER", requires = "csv", conflicts_with = "json_array", value_parser = parse_delimiter)]
    delimiter: Option<u8>,

    /// The input is a JSON array, and each element is a record
    #[arg(long, group = "objects")]
    json_array: bool,

    /// With --csv or --json-array, this column or field is also the key
    #[arg(
        long,
        visible_alias = "key-column",
        value_name = "NAME",
        requires = "objects",
        conflicts_with = "key"
    )]
    key_field: Option<String>,

    /// Write an empty value as null, which deletes its key from a compacted topic
    #[arg(long, short = 'Z')]
    tombstone: bool,

    /// Let each record's key choose its partition, also where a JSON line names one
    #[arg(long, requires = "json_lines", conflicts_with = "partition")]
    repartition: bool,

    /// Keep the carriage returns and the byte-order mark that text from Windows has
    #[arg(long, conflicts_with = "whole_files")]
    raw: bool,

    /// Each file is one record, not each of its lines
    #[arg(long, conflicts_with = "key_separator")]
    whole_files: bool,

    /// A header of every record, also as NAME:VALUE; may be given several times
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = parse_header)]
    header: Vec<(String, String)>,

    /// The partition, instead of one by the key
    #[arg(long, short, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// Records a second at most
    #[arg(long, value_name = "RECORDS", value_parser = parse_rate)]
    pub(super) rate: Option<f64>,

    /// Write the input as one transaction under this id: all records, or none
    #[arg(long, value_name = "ID")]
    pub(super) transactional_id: Option<String>,

    /// Commit after so many records, and begin the next transaction
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) transaction_records: Option<u64>,

    #[command(flatten)]
    pub(super) settings: ProducerSettings,

    #[command(flatten)]
    pub schemas: Schemas,

    #[arg(skip)]
    pub(super) writers: Arc<Writers>,

    /// The bytes of `--key`.
    #[arg(skip)]
    pub(super) common_key: Option<Vec<u8>>,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    topic: String,
    written: u64,
    failed: u64,
    partitions: Vec<Written>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Written {
    partition: i32,
    records: u64,
    first_offset: Option<i64>,
    last_offset: Option<i64>,
}

/// The wish behind the signals that have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    /// There was no signal.
    GoOn,
    /// Read no more, and send what was read.
    End,
    /// Wait for nothing.
    EndNow,
}

/// What came of the records so far.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) waiting: VecDeque<Delivery>,
    pub(super) partitions: BTreeMap<i32, Written>,
    pub(super) failed: Failed,
    /// Whether a record was read and the producer has not taken it yet.
    pub(super) in_hand: bool,
}

impl Produce {
    pub(super) async fn write(
        self,
        admin: AdminClient,
        config: ProducerConfig,
        global: &Global,
    ) -> Result<(), Failures> {
        let bytes_max = config.request_bytes_max;
        let producer = start(&admin, config).await?;
        // Until here the system ends the command: nothing is written yet.
        let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
        let (mut records, reading) = self.start_reading(bytes_max);
        let mut outcomes = Outcomes::default();
        let writing = async {
            let wish = self.send_all(&producer, &mut records, &mut outcomes, &mut signals).await;
            let within = if wish == Wish::EndNow { Duration::ZERO } else { UNTIL_SETTLED };
            tokio::select! {
                () = close(&producer, within, &mut signals) => {}
                () = outages::report_end("records to be acknowledged") => {}
            }
            wish
        };
        let wish = tokio::select! {
            wish = writing => wish,
            () = outages::report(producer.client()) => Wish::GoOn,
        };
        while let Some(delivery) = outcomes.waiting.pop_front() {
            outcomes.note(delivery.await);
        }
        records.close();
        if wish != Wish::GoOn {
            let left = std::iter::from_fn(|| records.try_recv().ok()).count() as u64;
            outcomes.failed.add_unsent(left + u64::from(outcomes.in_hand));
        }
        let printed = self.print(outcomes.partitions, outcomes.failed.records, global);
        outcomes.failed.check()?;
        if wish != Wish::GoOn {
            // The reader may wait for input for ever. At a terminal Ctrl-C is a way to end it.
            let text = "interrupted: the rest of the input was not read";
            return if self.is_typed() { printed } else { Err(Failure::failed(text).into()) };
        }
        was_read(reading).await?;
        printed
    }

    /// Whether it may write tombstones whose keys are plain text.
    pub(super) fn deletes_plain_keys(&self) -> bool {
        let has_keys =
            self.key.is_some() || self.key_separator.is_some() || self.key_field.is_some();
        self.tombstone && (has_keys || self.json_lines) && self.schemas.registry().is_none()
    }

    fn is_typed(&self) -> bool {
        self.files.is_empty() && io::stdin().is_terminal()
    }

    pub(super) fn start_reading(&self, bytes_max: usize) -> (mpsc::Receiver<Parsed>, Reading) {
        if self.is_typed() && !self.csv && !self.json_array {
            // Nobody is left to tell when that fails.
            let _ = writeln!(io::stderr(), "headwater: each line is a record; Ctrl-D ends");
        }
        let ahead = self.rate.map_or(READ_AHEAD, |rate| (rate as usize).clamp(1, READ_AHEAD));
        let (sender, records) = mpsc::channel(ahead);
        let (files, cut) = (self.files.clone(), self.cut());
        // Reading blocks; the producer must go on meanwhile.
        let reading = tokio::task::spawn_blocking(move || {
            let mut take = |parsed| sender.blocking_send(parsed).is_ok();
            input::read(&files, &cut, bytes_max, &mut take)
        });
        (records, reading)
    }

    pub(super) fn print(
        &self,
        partitions: BTreeMap<i32, Written>,
        failed: u64,
        global: &Global,
    ) -> Result<(), Failures> {
        let partitions: Vec<Written> = partitions.into_values().collect();
        let written = partitions.iter().map(|partition| partition.records).sum();
        print(
            global.output,
            &Report { topic: self.topic.clone(), written, failed, partitions },
            table,
        )
    }

    /// Sends records until there are no more, or one is not taken. After a signal no more are read, and those
    /// that were read are sent. A second signal ends that, too.
    async fn send_all(
        &self,
        producer: &Producer,
        records: &mut mpsc::Receiver<Parsed>,
        outcomes: &mut Outcomes,
        signals: &mut Signals,
    ) -> Wish {
        let end = Notify::new();
        let mut sending = pin!(self.send(producer, records, outcomes, &end));
        tokio::select! {
            () = &mut sending => return Wish::GoOn,
            () = signals.next() => end.notify_one(),
        }
        tokio::select! {
            () = &mut sending => Wish::End,
            () = signals.next() => Wish::EndNow,
            () = outages::report_end("brokers to take the records that were read") => Wish::End,
        }
    }

    /// Sends records until there are no more, or one is not taken. From `end` on no more are read.
    async fn send(
        &self,
        producer: &Producer,
        records: &mut mpsc::Receiver<Parsed>,
        outcomes: &mut Outcomes,
        end: &Notify,
    ) {
        let mut progress = self.progress();
        let mut pace = Pace::new(self.rate);
        loop {
            let parsed = tokio::select! {
                parsed = records.recv() => parsed,
                () = end.notified() => {
                    // Those that are there still come.
                    records.close();
                    continue;
                }
            };
            let Some(parsed) = parsed else { return };
            outcomes.in_hand = true;
            pace.next().await;
            let parsed = self.complete(parsed);
            let taken = producer.send(parsed.record(&self.topic, &parsed.borrowed_headers())).await;
            outcomes.in_hand = false;
            match taken {
                Ok(delivery) => outcomes.add(delivery).await,
                // The next ones would have to wait as long, and fail as well.
                Err(error) => return outcomes.note(Err(error)),
            }
            progress.iter_mut().for_each(|progress| progress.add(parsed.read_bytes));
        }
    }

    /// What the command line says of every record counts where the record itself says nothing.
    pub(super) fn complete(&self, mut parsed: Parsed) -> Parsed {
        parsed.key = parsed.key.or_else(|| self.common_key.clone());
        parsed.partition = parsed.partition.filter(|_| !self.repartition).or(self.partition);
        let headers = self.header.iter().cloned();
        parsed.headers.extend(headers.map(|(name, value)| (name, Some(value.into_bytes()))));
        parsed
    }

    fn cut(&self) -> Cut {
        let shape = match &self.key_separator {
            Some(separator) => Shape::KeyedLines(separator.clone()),
            None if self.json_lines => Shape::JsonLines,
            None if self.csv => Shape::Csv(self.delimiter),
            None if self.json_array => Shape::JsonArray,
            None if self.whole_files => Shape::Files,
            None => Shape::Lines,
        };
        Cut {
            shape,
            raw: self.raw,
            key_field: self.key_field.clone(),
            tombstones: self.tombstone,
            writers: Arc::clone(&self.writers),
        }
    }

    /// How much there is to read is known of files alone.
    pub(super) fn progress(&self) -> Option<Progress> {
        let sizes = self.files.iter().map(|path| Some(std::fs::metadata(path).ok()?.len()));
        let total: Option<u64> = sizes.sum();
        total.filter(|&total| total > 0).map(|total| Progress::new("producing", total))
    }
}

/// The thread that reads the input.
pub(super) type Reading = JoinHandle<Result<(), Failure>>;

/// Waits for the end of the input, and checks that all of it was records.
pub(super) async fn was_read(
    reading: impl Future<Output = <Reading as Future>::Output>,
) -> Result<(), Failure> {
    reading.await.map_err(|error| Failure::failed(format!("cannot read: {error}")))?
}

impl Outcomes {
    /// Cancel-safe: dropped before it ends, every delivery is still there.
    pub(super) async fn add(&mut self, delivery: Delivery) {
        self.waiting.push_back(delivery);
        while let Some(outcome) = self.waiting.front().and_then(Delivery::try_metadata) {
            self.waiting.pop_front();
            self.note(outcome);
        }
        if self.waiting.len() > WAITING_MAX
            && let Some(oldest) = self.waiting.front_mut()
        {
            let outcome = oldest.await;
            self.waiting.pop_front();
            self.note(outcome);
        }
    }

    pub(super) fn note(&mut self, outcome: Result<RecordMetadata, ProduceError>) {
        let place = match outcome {
            Ok(place) => place,
            Err(error) => return self.failed.add(error),
        };
        let offset = place.offset.map(|offset| offset.0);
        let written = self.partitions.entry(place.partition).or_insert(Written {
            partition: place.partition,
            records: 0,
            first_offset: offset,
            last_offset: offset,
        });
        written.records += 1;
        written.last_offset = offset.or(written.last_offset);
    }
}

/// Also reads rpk's `NAME:VALUE`. An `=` counts first, because a name may have a colon.
fn parse_header(text: &str) -> Result<(String, String), String> {
    if text.contains('=') { parse_pair(text) } else { parse_pair(&text.replacen(':', "=", 1)) }
}

/// Reads the text between a key and its value; `\t` is a tab, as in `headwater consume --format`.
fn parse_separator(text: &str) -> Result<String, String> {
    match text {
        "" => Err("a key ends with at least one character".to_owned()),
        text => Ok(text.replace("\\t", "\t")),
    }
}

fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("one ASCII character or \\t is expected, and no quote"),
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(["PARTITION", ">RECORDS", ">FIRST OFFSET", ">LAST OFFSET"]);
    let offset = |offset: Option<i64>| offset.map(|offset| offset.to_string()).unwrap_or_default();
    for written in &report.partitions {
        table.row([
            written.partition.to_string(),
            written.records.to_string(),
            offset(written.first_offset),
            offset(written.last_offset),
        ]);
    }
    table.write(out)
}
