//! What the commands have in common that write records: their producer's settings, and what is said
//! when records fail.

use crate::commands::config::parse_pair;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::counted;
use clap::Args;
use headwater_client::{AdminClient, AdminError, MetadataRequestFor, Security};
use headwater_producer::{
    ConfigError, ProduceError, Producer, ProducerConfig, TransactionalConfig, TransactionalProducer,
};
use headwater_service::Signals;
use headwater_types::ErrorCode;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How long a broker may take for one answer at most.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// The producer's settings.
#[derive(Debug, Args)]
pub struct ProducerSettings {
    /// When a record counts as written: 0 (once it is sent), 1 (the leader has it) or all (all replicas in
    /// sync have it) [default: all]
    #[arg(long, value_name = "0|1|all")]
    acks: Option<String>,

    /// Compress with gzip, snappy, lz4 or zstd [default: none]
    #[arg(long, value_name = "CODEC")]
    compression: Option<String>,

    /// Any setting of Kafka's Java producer, e.g. linger.ms=50; may be given several times
    #[arg(long, short = 'X', value_name = "NAME=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
}

impl ProducerSettings {
    /// The settings, once they make sense; `--timeout` is what a record may take.
    ///
    /// # Errors
    /// A setting that does not exist, or does not fit the others.
    pub fn config(&self, global: &Global) -> Result<ProducerConfig, Failures> {
        ProducerConfig::from_properties(self.properties(global))
            .map_err(|error| Failure::usage(error).into())
    }

    /// The settings by Kafka's names. A later one counts more.
    pub fn properties<'a>(&'a self, global: &'a Global) -> Vec<(&'a str, String)> {
        let ms = |time: Duration| time.as_millis().to_string();
        // What lingers counts as well, so an answer gets half of the time.
        let request = (global.timeout / 2).min(REQUEST_TIMEOUT_MAX);
        let mut settings: Vec<(&str, String)> = vec![
            ("bootstrap.servers", global.bootstrap_server.clone()),
            ("client.id", "headwater-cli".to_owned()),
            ("delivery.timeout.ms", ms(global.timeout)),
            ("max.block.ms", ms(global.timeout)),
            ("request.timeout.ms", ms(request)),
        ];
        settings.extend(global.client.of_producer().map(|(name, value)| (name, value.to_owned())));
        settings.extend(self.acks.clone().map(|acks| ("acks", acks)));
        settings.extend(self.compression.clone().map(|codec| ("compression.type", codec)));
        // The global options have taken those of TLS and SASL.
        // Those of a registry are theirs too, if the command uses one.
        let is_of_registry = |name: &str| global.registry.get(name).is_some();
        let own =
            self.set.iter().filter(|(name, _)| !Security::reads(name) && !is_of_registry(name));
        let own = own.filter(|(name, _)| !crate::foreign_settings::is_renamed(name));
        settings.extend(own.map(|(name, value)| (name.as_str(), value.clone())));
        settings
    }
}

/// Starts a producer once a broker was reached: where nobody listens, that is reported at once and
/// not when the first record has waited in vain.
///
/// # Errors
/// No broker can be reached, or the settings do not make sense.
pub async fn start(admin: &AdminClient, config: ProducerConfig) -> Result<Producer, Failures> {
    admin.client().refresh(&MetadataRequestFor::NoTopics).await.map_err(AdminError::from)?;
    let producer =
        Producer::with_security(config, admin.client().security()).map_err(Failure::usage)?;
    // A client reports outages only of brokers that it knows, and the first record may come much later.
    producer.client().refresh(&MetadataRequestFor::NoTopics).await.map_err(AdminError::from)?;
    Ok(producer)
}

/// The same for a transactional producer.
///
/// # Errors
/// No broker can be reached, or the coordinator refuses the id.
pub async fn start_transactional(
    admin: &AdminClient,
    config: TransactionalConfig,
) -> Result<TransactionalProducer, Failure> {
    admin.client().refresh(&MetadataRequestFor::NoTopics).await.map_err(AdminError::from)?;
    TransactionalProducer::with_security(config, admin.client().security()).await.map_err(|error| {
        match error {
            ConfigError::NotStarted(cause) => Failure::from(*cause),
            other => Failure::usage(other),
        }
    })
}

/// How long a command waits for its last records: as long as each of them has by itself
/// (`delivery.timeout.ms`). Then it fails with its reason. A limit of the same length for all of them would
/// now and then be over first, and give no reason.
pub const UNTIL_SETTLED: Duration = Duration::MAX;

/// Waits until each record is acknowledged or has failed, which it says itself. A signal ends the wait.
pub async fn close(producer: &Producer, within: Duration, signals: &mut Signals) {
    tokio::select! {
        _ = producer.close(within) => {}
        () = signals.next() => drop(producer.close(Duration::ZERO).await),
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Self {
        if error == ProduceError::Closed {
            return Failure::failed(
                "the command ended before a broker had acknowledged the record",
            );
        }
        let failure = match error.is_unreachable() {
            true => Failure::unreachable(&error),
            false => Failure::failed(&error),
        };
        match remedy(&error) {
            Some(remedy) => failure.with_remedy(remedy),
            None => failure,
        }
    }
}

/// Brokers use one code for a missing key and for schema validation, so only their message tells the two apart.
fn remedy(error: &ProduceError) -> Option<&'static str> {
    match error {
        ProduceError::Refused(refusal) | ProduceError::RefusedWithOthers(refusal)
            if refusal.error_code() == Some(ErrorCode::InvalidRecord)
                && refusal.to_string().contains(" schema id") =>
        {
            Some(
                "the topic validates schemas; `headwater produce --schemas` writes JSON with its latest schema",
            )
        }
        _ => error.remedy(),
    }
}

/// What went wrong with records: a few are told, all are counted.
#[derive(Debug, Default)]
pub struct Failed {
    /// How many.
    pub records: u64,
    told: Vec<Failure>,
}

impl Failed {
    /// Failures that are kept; a broken cluster fails each of millions of records.
    const TOLD_MAX: usize = 20;

    /// Notes one.
    pub fn add(&mut self, error: ProduceError) {
        self.records += 1;
        if self.told.len() < Self::TOLD_MAX {
            self.told.push(error.into());
        }
    }

    /// Notes records that were read and never given to the producer.
    pub fn add_unsent(&mut self, records: u64) {
        if records > 0 {
            self.records += records;
            let text =
                format!("the command read {} that it did not send", counted(records, "record"));
            self.told.push(Failure::failed(text));
        }
    }

    /// Notes those of somebody else.
    pub fn merge(&mut self, other: Failed) {
        self.records += other.records;
        self.told.extend(other.told);
        self.told.truncate(Self::TOLD_MAX);
    }

    /// Success when there was none.
    ///
    /// # Errors
    /// Those that were kept, and how many more there were.
    pub fn check(self) -> Result<(), Failures> {
        let told = u64::try_from(self.told.len()).unwrap_or(u64::MAX);
        let mut failures = self.told;
        if self.records > told {
            failures.push(Failure::failed(format!("{} records failed in all", self.records)));
        }
        Failures::check(failures)
    }
}

/// Times at which records are due that come at an even rate.
///
/// A thread of its own keeps the time: timers of the runtime count in milliseconds, which is longer
/// than most records take.
#[derive(Debug)]
pub struct Pace {
    began: Instant,
    apart_s: f64,
    sent: u64,
    /// Records whose time has come.
    due: u64,
    /// More of them; nothing holds records up without it.
    clock: Option<mpsc::Receiver<u64>>,
}

impl Pace {
    /// So many records a second, from now on; `None` as many as go.
    pub fn new(rate: Option<f64>) -> Self {
        let began = Instant::now();
        let clock = rate.map(|rate| {
            let (tick, clock) = mpsc::channel(1);
            std::thread::spawn(move || keep_time(began, rate, &tick));
            clock
        });
        Self { began, apart_s: rate.map_or(0.0, f64::recip), sent: 0, due: 0, clock }
    }

    /// Waits for the next record's time, and says when that was: earlier than now where the program
    /// is late.
    pub async fn next(&mut self) -> Instant {
        let Some(clock) = &mut self.clock else { return Instant::now() };
        while self.sent >= self.due {
            let Some(due) = clock.recv().await else { break };
            self.due = due;
        }
        let due = self.began + Duration::from_secs_f64(self.sent as f64 * self.apart_s);
        self.sent += 1;
        due
    }
}

/// Says how many records are due, whenever there are more, until nobody listens.
#[expect(clippy::disallowed_methods, reason = "time is what it waits for")]
fn keep_time(began: Instant, rate: f64, tick: &mpsc::Sender<u64>) {
    loop {
        let due = (began.elapsed().as_secs_f64() * rate) as u64 + 1;
        if tick.blocking_send(due).is_err() {
            return;
        }
        let next = began + Duration::from_secs_f64(due as f64 / rate);
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
}

/// Reads a number of records a second.
///
/// # Errors
/// It is none above 0.
pub fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(rate) if rate > 0.0 && f64::is_finite(rate) => Ok(rate),
        _ => Err("must be a number of records a second, above 0".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_producer::CloseError;

    #[test]
    fn one_record_is_singular() {
        let mut failed = Failed::default();
        failed.add_unsent(1);
        assert!(failed.told.first().unwrap().to_string().contains("1 record that"));
        assert!(CloseError { records: 1 }.to_string().starts_with("1 record was"));
        assert!(CloseError { records: 2 }.to_string().starts_with("2 records were"));
    }
}
