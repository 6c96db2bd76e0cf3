//! The transactional clients of `cargo xtask chaos --transactions`. Each works until its input ends or it is fenced.
//!
//! A transfer writes the values `2 * N` and `2 * N + 1` to two partitions. A writer prints `begins N`, and then `committed N` or
//! `aborted N` if it learns the outcome. `failed` stands before an error that a client must not have.

#![allow(clippy::print_stderr, reason = "a program for a chore")]
#![allow(clippy::disallowed_methods, reason = "it writes at a pace")]

#[allow(dead_code, reason = "only the output and the stop are used")]
mod chaos_common;
#[allow(dead_code, reason = "only the settings are used")]
mod chaos_member;

use chaos_common::{say, stop_signal};
use headwater_consumer::{Consumer, ConsumerConfig};
use headwater_exactly_once::{ExactlyOnceError, exactly_once};
use headwater_producer::{ProduceError, Record, TransactionalConfig, TransactionalProducer};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Offset, TopicPartitionList};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const PARTITIONS: u8 = 4;
const PATIENCE: Duration = Duration::from_secs(60);

/// Between two transfers.
const PAUSE: Duration = Duration::from_millis(10);

/// Every so manyth transfer is aborted after its records are written.
const ABORT_EVERY: u64 = 5;

const USAGE: &str = "\
chaos_transactions headwater|librdkafka BOOTSTRAP ID TOPIC FIRST_TRANSFER
chaos_transactions copy BOOTSTRAP ID TOPIC COPY PROTOCOL
chaos_transactions read BOOTSTRAP TOPIC";

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&words.iter().map(String::as_str).collect::<Vec<_>>()).await else {
        return;
    };
    let ours = match error.downcast_ref() {
        Some(ExactlyOnceError::Produce(error)) => Some(error),
        _ => error.downcast_ref(),
    };
    let is_fenced =
        matches!(ours, Some(ProduceError::Fenced { .. } | ProduceError::CommitInDoubt { .. }));
    // librdkafka has several codes for a producer that is fenced, and says so in the text of each.
    if is_fenced || error.is::<KafkaError>() && error.to_string().contains("fenced") {
        eprintln!("{words:?} ends: {error}");
    } else {
        say(format_args!("failed {words:?}: {error}"));
    }
}

async fn run(words: &[&str]) -> Outcome {
    match *words {
        ["headwater", bootstrap, id, topic, first] => {
            write(producer(bootstrap, id).await?, topic, first.parse()?).await
        }
        ["librdkafka", bootstrap, id, topic, first] => {
            write_with_librdkafka(bootstrap, id, topic, first.parse()?)
        }
        ["copy", bootstrap, id, from, to, protocol] => {
            copy(bootstrap, id, [from, to], protocol).await
        }
        ["read", bootstrap, topic] => read(bootstrap, topic),
        _ => Err(USAGE.into()),
    }
}

fn settings<'a>(bootstrap: &'a str, id: &'a str) -> [(&'a str, &'a str); 5] {
    [
        ("bootstrap.servers", bootstrap),
        ("transactional.id", id),
        ("transaction.timeout.ms", "10000"),
        ("request.timeout.ms", "2000"),
        ("reconnect.backoff.max.ms", "200"),
    ]
}

/// The numbers of the transfers, until the input ends.
fn transfers(first: u64) -> impl Iterator<Item = u64> {
    let stop = stop_signal();
    let numbers = (first..).take_while(move |_| !stop.load(Ordering::SeqCst));
    numbers.inspect(|number| say(format_args!("begins {number}")))
}

/// The partitions and values of a transfer.
fn entries(number: u64) -> [(i32, String); 2] {
    [0, 1].map(|side| {
        (((number + side) % u64::from(PARTITIONS)) as i32, (2 * number + side).to_string())
    })
}

async fn producer(
    bootstrap: &str,
    id: &str,
) -> Result<TransactionalProducer, Box<dyn std::error::Error>> {
    Ok(TransactionalProducer::with_config(TransactionalConfig::from_properties(settings(
        bootstrap, id,
    ))?)
    .await?)
}

async fn write(mut producer: TransactionalProducer, topic: &str, first: u64) -> Outcome {
    for number in transfers(first) {
        let (transaction, mut is_good) = (producer.begin(), !number.is_multiple_of(ABORT_EVERY));
        for (partition, value) in entries(number) {
            match transaction.send(Record::to(topic).partition(partition).value(&value)).await {
                Ok(delivery) if !is_good => drop(delivery.await),
                sent => is_good &= sent.is_ok(),
            }
        }
        match if is_good { transaction.commit().await } else { transaction.abort().await } {
            Ok(()) if is_good => say(format_args!("committed {number}")),
            Ok(()) | Err(ProduceError::Abortable { .. }) => say(format_args!("aborted {number}")),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Counts the records of a transfer that have timed out. After the first, librdkafka purges the unsent ones.
#[derive(Default)]
struct Timeouts {
    expired: AtomicUsize,
    purged: AtomicUsize,
}

impl Timeouts {
    /// The number of records that a timeout has cost since the last call.
    fn take_count(&self) -> usize {
        let [expired, purged] =
            [&self.expired, &self.purged].map(|it| it.swap(0, Ordering::SeqCst));
        if expired > 0 { expired + purged } else { 0 }
    }
}

impl ClientContext for Timeouts {}

impl ProducerContext for Timeouts {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let Err((KafkaError::MessageProduction(code), _)) = result else { return };
        let count = match code {
            RDKafkaErrorCode::MessageTimedOut => &self.expired,
            RDKafkaErrorCode::PurgeQueue => &self.purged,
            _ => return,
        };
        count.fetch_add(1, Ordering::SeqCst);
    }
}

fn write_with_librdkafka(bootstrap: &str, id: &str, topic: &str, first: u64) -> Outcome {
    let config = ClientConfig::from_iter(
        settings(bootstrap, id).map(|(key, value)| (key.to_owned(), value.to_owned())),
    );
    let producer: ThreadedProducer<Timeouts> = config.create_with_context(Timeouts::default())?;
    producer.init_transactions(PATIENCE)?;
    for number in transfers(first) {
        producer.begin_transaction()?;
        let sent = entries(number).iter().all(|(partition, value)| {
            producer
                .send(BaseRecord::<(), _>::to(topic).partition(*partition).payload(value))
                .is_ok()
        });
        producer.flush(PATIENCE)?;
        let all_timed_out = producer.context().take_count() == entries(number).len();
        match (sent && !number.is_multiple_of(ABORT_EVERY))
            .then(|| producer.commit_transaction(PATIENCE))
        {
            Some(Ok(())) => say(format_args!("committed {number}")),
            Some(Err(error)) if !matches!(&error, KafkaError::Transaction(it) if it.txn_requires_abort()) =>
            {
                return Err(error.into());
            }
            Some(Err(_)) | None => {
                let aborted = producer.abort_transaction(PATIENCE);
                // If the coordinator could add no partition in time, librdkafka aborts a transaction that never began.
                // Apache Kafka rejects that too, and the error is fatal. The ledger must lack the transfer all the same.
                let never_began = all_timed_out
                    && matches!(&aborted, Err(KafkaError::Transaction(it))
                        if it.code() == RDKafkaErrorCode::InvalidTransactionalState);
                if never_began {
                    say(format_args!("aborted {number}"));
                    eprintln!(
                        "{id} ends: transfer {number} timed out before its transaction began"
                    );
                    return Ok(());
                }
                aborted?;
                say(format_args!("aborted {number}"));
            }
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

async fn copy(bootstrap: &str, id: &str, [from, to]: [&str; 2], protocol: &str) -> Outcome {
    let settings =
        chaos_member::settings(to, protocol).into_iter().chain([("bootstrap.servers", bootstrap)]);
    let mut consumer =
        Consumer::new(ConsumerConfig::from_properties(settings)?.for_transactions())?;
    let mut producer = producer(bootstrap, id).await?;
    consumer.subscribe([from])?;
    let copied = exactly_once(&mut consumer, &mut producer, async |records, transaction| {
        for record in &records {
            let copy = Record::to(to)
                .partition(record.partition())
                .value(record.value().unwrap_or_default());
            drop(transaction.send(copy).await?);
        }
        Ok(())
    });
    Ok(copied.await?)
}

/// Prints `PARTITION OFFSET VALUE` for each committed record, and then `done`.
fn read(bootstrap: &str, topic: &str) -> Outcome {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "none")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .create()?;
    let mut unread: BTreeSet<i32> = (0..PARTITIONS.into()).collect();
    let mut assigned = TopicPartitionList::new();
    for partition in &unread {
        assigned.add_partition_offset(topic, *partition, Offset::Beginning)?;
    }
    consumer.assign(&assigned)?;
    while !unread.is_empty() {
        match consumer.poll(PATIENCE).ok_or("nothing comes")? {
            Ok(record) => {
                let value = String::from_utf8_lossy(record.payload().unwrap_or_default());
                say(format_args!("{} {} {value}", record.partition(), record.offset()));
            }
            Err(KafkaError::PartitionEOF(partition)) => drop(unread.remove(&partition)),
            Err(error) => return Err(error.into()),
        }
    }
    say(format_args!("done"));
    Ok(())
}
