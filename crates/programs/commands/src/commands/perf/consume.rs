//! `headwater perf consume`.

use crate::client_settings::ClientSettings;
use crate::connect::with_client;
use crate::consuming;
use crate::consuming::IsolationOption;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, print};
use crate::progress::Progress;
use clap::Args;
use headwater_client::Client;
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset, Settings};
use headwater_service::Signals;
use serde::Serialize;
use std::time::{Duration, Instant};

/// Reads a topic as fast as it can, from its beginning.
#[derive(Debug, Args)]
pub struct Consume {
    /// The topic
    topic: String,

    /// Records to read
    #[arg(long, short = 'n', value_name = "COUNT", default_value = "1000000")]
    count: u64,

    /// Stop when no record has come for this long
    #[arg(
        long,
        value_name = "TIME",
        value_parser = crate::time::parse_duration,
        default_value = "10s"
    )]
    patience: Duration,

    /// Read as a member of this group, from its committed offsets on
    #[arg(long, short, value_name = "ID")]
    group: Option<String>,

    #[command(flatten)]
    isolation: IsolationOption,
}

#[derive(Debug, Serialize)]
struct Report {
    records: u64,
    bytes: u64,
    /// From the first record to the last, or from the start if all came at once.
    seconds: f64,
    records_per_second: f64,
    megabytes_per_second: f64,
    /// Until the first record came.
    first_record_ms: f64,
}

impl Consume {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let format = global.output;
        let settings = self.settings(&global.client)?;
        with_client(global, |client| async move { self.measure(client, settings, format).await })
    }

    fn settings(&self, file: &ClientSettings) -> Result<Settings, Failure> {
        let isolation = self.isolation.or_setting(file)?;
        let group = self.group.as_deref().map(|group| ("group.id", group));
        let properties = file.of_consumer().chain(group);
        let config = ConsumerConfig::from_properties(properties).map_err(Failure::usage)?;
        Ok(Settings { offset_reset: OffsetReset::Earliest, isolation, ..config.settings })
    }

    async fn measure(
        self,
        client: Client,
        settings: Settings,
        format: Format,
    ) -> Result<(), Failures> {
        let begun = Instant::now();
        let mut consumer = Consumer::on(client.clone(), settings);
        if self.group.is_some() {
            consumer.subscribe([self.topic.as_str()])?;
        } else {
            let admin = headwater_client::AdminClient::on(client);
            let described = admin.describe_topics([self.topic.clone()]).await;
            let mut partitions = Vec::new();
            for topic in described.into_values() {
                partitions.extend(topic?.partitions.into_iter().map(|partition| partition.index));
            }
            let start = headwater_consumer::StartAt::Earliest;
            consumer.assign(partitions.into_iter().map(|at| ((self.topic.as_str(), at), start)));
        }
        // Until here the system ends the command: there is nothing to finish yet.
        let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
        let (mut records, mut bytes) = (0, 0);
        let mut progress = Progress::records("reading", self.count);
        let mut first = None;
        let mut last = begun;
        let mut failed = None;
        while records < self.count {
            let batch = tokio::select! {
                batch = tokio::time::timeout(self.patience, consumer.poll_batch()) => batch,
                // The figures until now are worth as much, and the group is to be left.
                () = signals.next() => break,
            };
            let batch = match batch {
                Ok(Ok(batch)) => batch,
                Ok(Err(error)) => {
                    // The member has to leave its group all the same.
                    failed = Some(error);
                    break;
                }
                Err(_) => break,
            };
            let length = |content: Option<&[u8]>| content.map_or(0, <[u8]>::len) as u64;
            records += batch.len() as u64;
            progress.add(batch.len() as u64);
            bytes += batch.iter().map(|one| length(one.key()) + length(one.value())).sum::<u64>();
            last = Instant::now();
            first.get_or_insert(last);
        }
        drop(progress);
        let closed = consuming::close(consumer, &mut signals).await;
        if let Some(error) = failed {
            return Err(error.into());
        }
        let first = first.unwrap_or(begun);
        let since = if last > first { first } else { begun };
        let seconds = last.duration_since(since).as_secs_f64();
        let rate = |amount: f64| if seconds > 0.0 { amount / seconds } else { 0.0 };
        let report = Report {
            records,
            bytes,
            seconds,
            records_per_second: rate(records as f64),
            megabytes_per_second: rate(bytes as f64 / 1e6),
            first_record_ms: first.duration_since(begun).as_secs_f64() * 1e3,
        };
        let printed = print(format, &report, |report, out| {
            let mut table =
                Table::new([">RECORDS", ">SECONDS", ">RECORDS/S", ">MB/S", ">FIRST RECORD MS"]);
            table.row([
                report.records.to_string(),
                format!("{:.3}", report.seconds),
                format!("{:.0}", report.records_per_second),
                format!("{:.1}", report.megabytes_per_second),
                format!("{:.1}", report.first_record_ms),
            ]);
            table.write(out)
        });
        closed.and(printed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_consumer::{GroupProtocol, Isolation};

    #[test]
    fn the_settings_of_the_file_count() {
        let text = "group.protocol=classic\nfetch.min.bytes=7\nmax.poll.interval.ms=9000\n\
                    isolation.level=read_uncommitted\ngroup.id=other\nauto.offset.reset=latest\n";
        let consume = Consume {
            topic: "t".to_owned(),
            count: 1,
            patience: Duration::ZERO,
            group: Some("g".to_owned()),
            isolation: IsolationOption::default(),
        };
        let settings = consume.settings(&ClientSettings::parse(text).unwrap()).unwrap();
        assert_eq!((settings.fetch_min_bytes, settings.poll_interval_max_ms), (7, 9_000));
        assert_eq!(settings.isolation, Isolation::ReadUncommitted);
        let default = consume.settings(&ClientSettings::default()).unwrap();
        assert_eq!(default.isolation, Isolation::ReadCommitted);
        assert_eq!(settings.offset_reset, OffsetReset::Earliest);
        let group = settings.group.unwrap();
        assert_eq!((group.id.as_str(), group.protocol), ("g", GroupProtocol::Classic));
    }
}
