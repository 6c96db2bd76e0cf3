//! `headwater consume`.

mod format;
mod last;
pub mod output;
mod place;
mod printer;
mod schemas;
mod start;

use crate::client_settings::ClientSettings;
use crate::connect::with_client;
use crate::consuming::IsolationOption;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::{consuming, outages};
use clap::Args;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client, Disposition};
use headwater_consumer::{
    Batch, Consumer, ConsumerConfig, ConsumerError, Isolation, OffsetReset, Settings, StartAt,
    TopicPartition,
};
use headwater_service::Signals;
use headwater_types::ErrorCode;
use output::{OutputOptions, RecordWriter};
use place::{Place, check_in_every};
use printer::Printer;
use start::From;
use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, iter};

/// How often it is looked at whether the end is reached while no records come: those at the end may
/// be ones that nobody sees.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Reads records and prints them, each on a line of its own.
#[derive(Debug, Args)]
pub struct Consume {
    /// Topics; several are allowed
    #[arg(required = true)]
    topics: Vec<String>,

    /// Only read these partitions, with commas; may be given several times
    #[arg(
        long,
        short,
        alias = "partitions",
        value_name = "NUMBER",
        value_delimiter = ',',
        conflicts_with = "group"
    )]
    partition: Vec<i32>,

    /// Where to begin: beginning, end, an OFFSET, -COUNT for the last ones of each partition, or @TIME as
    /// @2026-02-28T12:30:00 (UTC), @-1h for an hour ago, or in milliseconds since 1970. With --group it
    /// counts where nothing is committed, or the offset is outside of the log [default: beginning]
    #[arg(long, visible_alias = "offset", value_name = "PLACE", allow_hyphen_values = true)]
    from: Option<From>,

    /// Stop at what is the end when the command starts; with --group, of the partitions that the group
    /// gives to this member
    #[arg(long, short = 'e')]
    until_end: bool,

    /// Stop after this many records
    #[arg(long, short = 'n', short_alias = 'c', alias = "num", value_name = "COUNT")]
    count: Option<u64>,

    /// Read as a member of this consumer group, and commit what is printed
    #[arg(long, short, value_name = "ID")]
    group: Option<String>,

    #[command(flatten)]
    isolation: IsolationOption,

    #[command(flatten)]
    pub printing: OutputOptions,
}

impl Consume {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let settings = self.settings(&global.client)?;
        let writer = self.printing.writer(global)?;
        with_client(global, |client| self.consume(client, settings, writer))
    }

    async fn consume(
        self,
        client: Client,
        settings: Settings,
        writer: RecordWriter,
    ) -> Result<(), Failures> {
        writer.check_registry().await?;
        let partitions = match self.group.is_none() || self.until_end {
            true => self.partitions(&client).await?,
            false => {
                self.tell_of_missing_topics(&client).await?;
                Vec::new()
            }
        };
        // This comes first, so that a record that arrives meanwhile does not look like a hidden one.
        let all = Isolation::ReadUncommitted;
        let log_ends = match self.until_end && settings.isolation != all {
            true => look_up(&client, &partitions, OffsetSpec::Latest, all).await?,
            false => BTreeMap::new(),
        };
        let ends = match self.until_end || self.group.is_none() && self.start().needs_ends() {
            true => look_up(&client, &partitions, OffsetSpec::Latest, settings.isolation).await?,
            false => BTreeMap::new(),
        };
        if !matches!(self.start(), From::End) {
            tell_of_open_transactions(&ends, &log_ends);
        }
        let places = match self.group {
            Some(_) => Vec::new(),
            None => self.places(&client, &settings, partitions, &ends).await?,
        };
        // Until here the system ends the command: there is nothing to finish yet.
        let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
        let check_in_every = check_in_every(settings.poll_interval_max_ms);
        let mut consumer = Consumer::on(client.clone(), settings);
        match self.group {
            Some(_) => consumer.subscribe(self.topics.iter().map(String::as_str))?,
            None => consumer.assign(places),
        }
        let ends = self.until_end.then_some(&ends);
        let handle = consumer.handle();
        let printed = tokio::select! {
            printed = self.print(&mut consumer, ends, &writer, check_in_every, &mut signals) => printed,
            () = outages::report(&client) => Ok(()),
            () = outages::report_partitions(handle.clone()) => Ok(()),
            () = outages::report_group(handle) => Ok(()),
        };
        if matches!(printed, Err(Failures::OutputClosed)) {
            self.forget_uncommitted(&consumer);
        }
        let closed = consuming::close(consumer, &mut signals).await;
        printed?;
        closed
    }

    /// Where to begin in each partition, without a group.
    async fn places(
        &self,
        client: &Client,
        settings: &Settings,
        partitions: Vec<TopicPartition>,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> Result<Vec<(TopicPartition, StartAt)>, Failures> {
        let all = Isolation::ReadUncommitted;
        let begins = match self.start().needs_ends() {
            true if self.is_local(client, &partitions).await => BTreeMap::new(),
            true => look_up(client, &partitions, OffsetSpec::Earliest, all).await?,
            false => BTreeMap::new(),
        };
        // Reading may begin behind a transaction that is open.
        let log_ends = match self.start() {
            From::Offset(_) if settings.isolation != all => {
                &look_up(client, &partitions, OffsetSpec::Latest, all).await?
            }
            _ => ends,
        };
        let logs = partitions.into_iter().map(|at| {
            let offset = |of: &BTreeMap<TopicPartition, i64>| of.get(&at).copied().unwrap_or(0);
            let log = offset(&begins)..offset(log_ends);
            (at, log)
        });
        let From::Last(count) = self.start() else {
            return Ok(logs
                .map(|(at, log)| (at, self.start().place(log.start, log.end)))
                .collect());
        };
        tokio::select! {
            starts = last::starts(client, settings, logs, count) => Ok(starts?),
            () = outages::report(client) => Ok(Vec::new()),
        }
    }

    /// Whether reading begins at an offset on the brokers' disks. The first offset is not needed then, and a tiered
    /// partition may not know it while its store is down.
    async fn is_local(&self, client: &Client, partitions: &[TopicPartition]) -> bool {
        let From::Offset(offset) = self.start() else { return false };
        let starts =
            look_up(client, partitions, OffsetSpec::EarliestLocal, Isolation::ReadUncommitted);
        starts.await.is_ok_and(|starts| starts.values().all(|start| *start <= offset))
    }

    /// Prints records until there are enough, a signal comes or the reader of the output goes away.
    /// The consumer then stands behind the last record that was printed.
    async fn print(
        &self,
        consumer: &mut Consumer,
        ends: Option<&BTreeMap<TopicPartition, i64>>,
        writer: &RecordWriter,
        check_in_every: Duration,
        signals: &mut Signals,
    ) -> Result<(), Failures> {
        let mut printer = Printer::new()?;
        let mut left = self.count.unwrap_or(u64::MAX);
        let mut text = Vec::new();
        while left > 0 {
            let batch = tokio::select! {
                batch = self.next_batch(consumer, ends) => batch.map_err(failure)?,
                () = signals.next() => {
                    return self.hand_over(&printer).await.or_else(|gone| printer.end(gone, signals));
                }
                gone = printer.reader_is_gone() => return printer.end(gone, signals),
            };
            let Some(batch) = batch else {
                // Not at the end by `--count`: that many records are wanted, and `head` may go away with them.
                return self.hand_over(&printer).await.or_else(|gone| printer.end(gone, signals));
            };
            let end = ends.and_then(|ends| ends.get(batch.source())).copied().unwrap_or(i64::MAX);
            let wanted = batch.iter().take_while(|record| record.offset() < end);
            text.clear();
            // Where each record ends in the text.
            let mut record_ends = Vec::new();
            // The registry has failed, or a signal has come. The records before that are still printed.
            let mut ending = None;
            for record in wanted.take(usize::try_from(left).unwrap_or(usize::MAX)) {
                let outcome = tokio::select! {
                    biased;
                    outcome = writer.write(record, &mut text) => outcome.map_err(Err),
                    () = signals.next() => Err(Ok(())),
                };
                if let Err(end) = outcome {
                    ending = Some(end);
                    break;
                }
                record_ends.push(text.len());
            }
            let count_printed = |written: usize| record_ends.partition_point(|&end| end <= written);
            let mut place = Place::behind(consumer, &batch);
            let mut written = 0;
            let (outcome, is_over) = loop {
                tokio::select! {
                    outcome = printer.print(&text, &mut written) => break (outcome, false),
                    () = signals.next() => break (self.hand_over(&printer).await, true),
                    () = tokio::time::sleep(check_in_every), if self.group.is_some() => {
                        if !place.check_in(consumer, count_printed(written)).await? {
                            // Another member prints the rest. A record that was begun is finished.
                            let mut boundaries = iter::once(&0).chain(&record_ends);
                            let next = boundaries.find(|&&boundary| boundary >= written);
                            text.truncate(next.copied().unwrap_or(written));
                        }
                    }
                }
            };
            let printed = count_printed(written);
            place.settle(consumer, printed, end)?;
            match outcome {
                Err(error) => return printer.end(error, signals),
                Ok(()) if is_over => return Ok(()),
                Ok(()) => left = left.saturating_sub(printed as u64),
            }
            if let Some(ending) = ending {
                self.hand_over(&printer).await.or_else(|gone| printer.end(gone, signals))?;
                return ending;
            }
        }
        Ok(())
    }

    /// Waits until the reader has the records that a group commits; see [`Printer::hand_over`].
    async fn hand_over(&self, printer: &Printer) -> io::Result<()> {
        match self.group {
            Some(_) => printer.hand_over().await,
            None => Ok(()),
        }
    }

    /// The next records; `None` once everything was read that was there when the command started.
    ///
    /// Cancel-safe: dropped before it ends, no record is lost.
    async fn next_batch(
        &self,
        consumer: &mut Consumer,
        ends: Option<&BTreeMap<TopicPartition, i64>>,
    ) -> Result<Option<Batch>, ConsumerError> {
        while !self.is_at_end(consumer, ends).await? {
            if let Ok(batch) = tokio::time::timeout(LOOK_EVERY, consumer.poll_batch()).await {
                return batch.map(Some);
            }
        }
        Ok(None)
    }

    /// Whether everything was read that was there when the command started.
    async fn is_at_end(
        &self,
        consumer: &Consumer,
        ends: Option<&BTreeMap<TopicPartition, i64>>,
    ) -> Result<bool, ConsumerError> {
        let Some(ends) = ends else { return Ok(false) };
        let positions = consumer.assignment();
        if self.group.is_none() || !positions.is_empty() {
            let is_read = |at, end| positions.get(at).copied().flatten() >= Some(end);
            let mut ends = ends.iter().filter(|(at, _)| positions.contains_key(at));
            return Ok(ends.all(|(at, end)| *end == 0 || is_read(at, *end)));
        }
        // The other members have all partitions, or the group has not answered yet.
        let committed = match consumer.committed(ends.keys().cloned()).await {
            // The coordinator may be back the next time.
            Err(error) if error.disposition() == Disposition::Retriable => return Ok(false),
            committed => committed?,
        };
        let next = |at| committed.get(at).and_then(|place| Some(place.as_ref()?.offset));
        Ok(ends.iter().all(|(at, end)| *end == 0 || next(at) >= Some(*end)))
    }

    /// The reader of the output has gone, and nobody knows which records it has seen: a pipe holds
    /// thousands. So the group goes on where it has committed last.
    fn forget_uncommitted(&self, consumer: &Consumer) {
        if self.group.is_some() {
            for partition in consumer.assignment().into_keys() {
                // A partition that is another member's by now is not ours to commit.
                let _ = consumer.seek(&partition, StartAt::Committed);
            }
        }
    }

    fn settings(&self, file: &ClientSettings) -> Result<Settings, Failure> {
        let group = self.group.as_deref().map(|group| ("group.id", group));
        let config = ConsumerConfig::from_properties(file.of_consumer().chain(group));
        let mut settings = Settings {
            offset_reset: OffsetReset::Earliest,
            isolation: self.isolation.or_setting(file)?,
            ..config.map_err(Failure::usage)?.settings
        };
        if self.group.is_some() {
            settings.offset_reset = self.start().reset().ok_or_else(|| {
                Failure::usage("--from: with --group, only beginning and end make sense")
            })?;
            settings.fails_out_of_range = self.from.is_none();
            settings.reads_added_partitions = settings.offset_reset == OffsetReset::Latest;
        }
        Ok(settings)
    }

    fn start(&self) -> From {
        self.from.unwrap_or(From::Beginning)
    }

    /// Says which topics do not exist. A group waits for them, and a person who has mistyped a name would wait
    /// as well. The consumer itself reports whatever else is wrong with a topic.
    async fn tell_of_missing_topics(&self, client: &Client) -> Result<(), Failures> {
        let admin = AdminClient::on(client.clone());
        for (topic, described) in admin.describe_topics(self.topics.iter().cloned()).await {
            match described {
                Err(error) if error.is_unreachable() => return Err(error.into()),
                Err(error) if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    outages::tell(&format!("topic {topic} does not exist; waiting for it"));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    async fn partitions(&self, client: &Client) -> Result<Vec<TopicPartition>, Failures> {
        let admin = AdminClient::on(client.clone());
        let mut partitions = Vec::new();
        let mut failures = Vec::new();
        for (topic, described) in admin.describe_topics(self.topics.iter().cloned()).await {
            let described = match described {
                Ok(described) => described,
                Err(error) => {
                    failures.push(Failure::from(error));
                    continue;
                }
            };
            let all: Vec<i32> = described.partitions.iter().map(|one| one.index).collect();
            for wanted in self.partition.iter().filter(|wanted| !all.contains(wanted)) {
                let text = format!("topic {topic} has no partition {wanted}");
                let remedy = "`headwater topic describe` lists its partitions";
                failures.push(Failure::failed(text).with_remedy(remedy));
            }
            let wanted = |at: &i32| self.partition.is_empty() || self.partition.contains(at);
            let chosen = all.into_iter().filter(wanted);
            partitions.extend(chosen.map(|at| TopicPartition::new(topic.as_str(), at)));
        }
        Failures::check(failures)?;
        Ok(partitions)
    }
}

/// Only a group without `--from` gets an error for an offset outside of the log.
fn failure(error: ConsumerError) -> Failure {
    match error {
        ConsumerError::OffsetOutOfRange { .. } => Failure::from(error).with_remedy(
            "records that the group has not read may be gone; add `--from beginning` to go on at the first record",
        ),
        error => error.into(),
    }
}

/// Names the partitions in which `--until-end` stops before the end of the log.
fn tell_of_open_transactions(
    ends: &BTreeMap<TopicPartition, i64>,
    log_ends: &BTreeMap<TopicPartition, i64>,
) {
    for (partition, end) in ends {
        if log_ends.get(partition).is_some_and(|log_end| end < log_end) {
            outages::tell(&format!(
                "{partition}: an open transaction hides the records from offset {end} on; \
                 `--isolation-level read_uncommitted` prints them"
            ));
        }
    }
}

async fn look_up(
    client: &Client,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, Failures> {
    let key = |at: &TopicPartition| PartitionKey::new(&*at.topic, at.partition);
    let call = ListOffsets {
        partitions: partitions.iter().map(|at| (key(at), spec)).collect(),
        read_committed: isolation == Isolation::ReadCommitted,
        ..Default::default()
    };
    let found = AdminClient::on(client.clone()).list_offsets(call).await;
    let found = found.into_iter().map(|(key, listed)| {
        let offset = listed.map_err(ConsumerError::from)?.offset.unwrap_or(0);
        Ok((TopicPartition::new(key.topic, key.partition), offset))
    });
    found.collect::<Result<_, ConsumerError>>().map_err(Failures::from)
}
