//! The clients of `cargo xtask chaos --shares`. They print the events of `headwater_history::ShareEvent` to one file,
//! so the order of its lines is their clock. `failed` stands before an error that a client must not have.
//!
//! A `ShareConsumer` does not tell when it has sent a fetch. So most members drive its core themselves.

#![allow(clippy::print_stderr, reason = "a program for a chore")]

#[allow(dead_code, reason = "only the output and the stop are used")]
mod chaos_common;

use chaos_common::{say, stop_signal};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind,
};
use headwater_client::protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use headwater_client::{AdminClient, Client, ClientConfig, Destination, ErrorCode, Offset};
use headwater_consumer::internal::calls::Connections;
use headwater_consumer::internal::share::{self, Acknowledged, Action, Call, Options, execute};
use headwater_consumer::{
    Acknowledgement, Consumer, ConsumerError, Disposition, JobError, Settings, ShareConsumer,
    ShareRecord, StartAt, TopicPartition,
};
use headwater_history::{AckStatus, AckType, Key, Process, Record, ShareEvent, Value};
use headwater_producer::{
    Delivery, ProduceError, Producer, TransactionalConfig, TransactionalProducer,
};
use std::str::FromStr;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Of the jobs. The dead letter topic has as many.
const PARTITIONS: u8 = 3;

/// Each writer numbers its jobs from its own multiple of this.
const JOBS_EACH: u64 = 1_000_000_000;
/// A writer sends this many jobs, and then pauses.
const JOBS_AT_ONCE: u64 = 12;
const PAUSE: Duration = Duration::from_millis(100);
/// One in this many transactions is aborted after its records are written.
const ABORT_EVERY: u64 = 4;

/// The records that a member asks for.
const DEMAND: usize = 50;
/// The handlers that the worker loop runs at a time.
const CONCURRENCY: usize = 4;
/// The work of a handler on most jobs, and on slow ones. The second outlasts a lock.
const WORK: Duration = Duration::from_millis(10);
const SLOW_WORK: Duration = Duration::from_secs(4);

const USAGE: &str = "\
chaos_shares configure BOOTSTRAP GROUP NAME=VALUE...
chaos_shares send|transact|member-N|work BOOTSTRAP TOPIC NUMBER
chaos_shares watch BOOTSTRAP TOPIC LETTERS_TOPIC
The group has the name of the topic.";

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let outcome = run(&words.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let Err(error) = outcome else { return std::process::ExitCode::SUCCESS };
    match error.downcast_ref::<ProduceError>() {
        Some(ProduceError::Fenced { .. } | ProduceError::CommitInDoubt { .. }) => {
            eprintln!("{words:?} ends: {error}");
        }
        _ => say(format_args!("failed {words:?}: {error}")),
    }
    std::process::ExitCode::FAILURE
}

async fn run(words: &[&str]) -> Outcome {
    match *words {
        ["configure", bootstrap, group, ref settings @ ..] => {
            configure(bootstrap, group, settings).await
        }
        ["watch", bootstrap, topic, letters] => watch(bootstrap, topic, letters).await,
        [role, bootstrap, topic, number] => {
            let process = Process(number.parse()?);
            match role {
                "send" => send(bootstrap, topic, process).await,
                "transact" => transact(bootstrap, topic, process).await,
                "work" => work(bootstrap, topic, process).await,
                _ if role.starts_with("member-") => member(bootstrap, topic, process).await,
                _ => Err(USAGE.into()),
            }
        }
        _ => Err(USAGE.into()),
    }
}

fn report(event: ShareEvent) {
    say(format_args!("{event}"));
}

/// A client soon gives up on a silent broker.
fn properties<'a>(bootstrap: &'a str, own: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let common = [
        ("bootstrap.servers", bootstrap),
        ("request.timeout.ms", "2000"),
        ("socket.connection.setup.timeout.ms", "500"),
        ("socket.connection.setup.timeout.max.ms", "500"),
        ("reconnect.backoff.max.ms", "200"),
    ];
    [common.as_slice(), own].concat()
}

fn connect(bootstrap: &str) -> Outcome<Client> {
    Ok(Client::new(ClientConfig::from_properties(properties(bootstrap, &[]))?))
}

async fn configure(bootstrap: &str, group: &str, settings: &[&str]) -> Outcome {
    let mut changes = Vec::new();
    for setting in settings {
        let (name, value) = setting.split_once('=').ok_or(USAGE)?;
        let operation = ConfigOperation::Set(value.to_owned());
        changes.push(ConfigChange { name: name.to_owned(), operation });
    }
    let resource = ConfigResource { kind: ConfigResourceKind::Group, name: group.to_owned() };
    let call = AlterConfigs { resources: [(resource, changes)].into(), validate_only: false };
    for outcome in AdminClient::on(connect(bootstrap)?).alter_configs(call).await.into_values() {
        outcome?;
    }
    Ok(())
}

/// The jobs that a writer sends at once, until its input ends.
fn rounds(writer: Process) -> impl Iterator<Item = (u64, Vec<(Key, Value)>)> {
    let stop = stop_signal();
    (0_u64..).take_while(move |_| !stop.load(Ordering::SeqCst)).map(move |round| {
        let first = u64::from(writer.0) * JOBS_EACH + round * JOBS_AT_ONCE;
        let job = |number: u64| (Key((number % u64::from(PARTITIONS)) as u32), Value(number));
        (round, (first..first + JOBS_AT_ONCE).map(job).collect())
    })
}

fn content(job: Value) -> String {
    format!("{} ", job.0).repeat(8)
}

/// The job that has exactly this content.
fn job_in(value: &[u8]) -> Option<Value> {
    let job = Value(std::str::from_utf8(value).ok()?.split(' ').next()?.parse().ok()?);
    (content(job).as_bytes() == value).then_some(job)
}

/// Waits for the offsets of jobs. The fate of the others is unknown.
async fn written(deliveries: Vec<(Key, Value, Delivery)>) -> Vec<Record> {
    let mut records = Vec::new();
    for (key, value, delivery) in deliveries {
        if let Ok(Some(offset)) = delivery.await.map(|place| place.offset) {
            records.push(Record { key, offset, value });
        }
    }
    records
}

async fn send(bootstrap: &str, topic: &str, writer: Process) -> Outcome {
    let producer = Producer::from_properties(properties(bootstrap, &[("max.block.ms", "300000")]))?;
    for (_, jobs) in rounds(writer) {
        let mut deliveries = Vec::new();
        for (key, value) in jobs {
            report(ShareEvent::Send(key, value));
            let (partition, text) = (i32::try_from(key.0)?, content(value));
            let record = headwater_producer::Record::to(topic).partition(partition).value(&text);
            deliveries.push((key, value, producer.send(record).await?));
        }
        written(deliveries).await.into_iter().map(ShareEvent::Stored).for_each(report);
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn transact(bootstrap: &str, topic: &str, writer: Process) -> Outcome {
    let own = [("transactional.id", topic), ("transaction.timeout.ms", "10000")];
    let config = TransactionalConfig::from_properties(properties(bootstrap, &own))?;
    let mut producer = TransactionalProducer::with_config(config).await?;
    for (round, jobs) in rounds(writer) {
        let (transaction, mut deliveries) = (producer.begin(), Vec::new());
        for &(key, value) in &jobs {
            report(ShareEvent::Write(key, value));
            let (partition, text) = (i32::try_from(key.0)?, content(value));
            let record = headwater_producer::Record::to(topic).partition(partition).value(&text);
            deliveries.extend(transaction.send(record).await.ok().map(|one| (key, value, one)));
        }
        let records = written(deliveries).await;
        let commits = records.len() == jobs.len() && !round.is_multiple_of(ABORT_EVERY);
        if commits {
            jobs.into_iter().for_each(|(key, value)| report(ShareEvent::Send(key, value)));
        }
        match if commits { transaction.commit().await } else { transaction.abort().await } {
            Ok(()) if commits => records.into_iter().map(ShareEvent::Stored).for_each(report),
            Ok(()) | Err(ProduceError::Abortable { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Reports a delivery, and returns the decision on it. `None` stands for work that outlasts the lock.
fn receive(member: Process, broker: i32, delivery: &ShareRecord) -> Option<AckType> {
    let (key, offset) = (Key(delivery.partition().unsigned_abs()), Offset(delivery.offset()));
    let Some(value) = delivery.value().and_then(job_in) else {
        say(format_args!("failed: offset {offset} of {key} holds no job"));
        return None;
    };
    let count = i16::try_from(delivery.delivery_count()).unwrap_or(i16::MAX);
    report(ShareEvent::Delivery { member, broker, record: Record { key, offset, value }, count });
    let this_time = value.0 + u64::from(delivery.delivery_count());
    match value.0 {
        _ if this_time.is_multiple_of(997) => None,
        // The first are poison, and reach the delivery limit.
        job if job.is_multiple_of(101) || this_time.is_multiple_of(13) => Some(AckType::Release),
        job if job.is_multiple_of(103) => Some(AckType::Reject),
        _ => Some(AckType::Accept),
    }
}

fn report_ack(member: Process, partition: i32, offset: i64, kind: AckType, status: AckStatus) {
    let (key, offset) = (Key(partition.unsigned_abs()), Offset(offset));
    report(ShareEvent::Ack { member, key, offset, kind, status });
}

/// A member that reports each fetch, and the outcome of each acknowledgement. Every other one has a strict limit.
async fn member(bootstrap: &str, topic: &str, member: Process) -> Outcome {
    let client = connect(bootstrap)?;
    let settings = Settings { seed: headwater_client::environment::seed(), ..Settings::default() };
    let options =
        Options { is_explicit: true, is_strict: member.0.is_multiple_of(2), renews: false };
    let mut core = share::Consumer::new(topic, settings, options, client.now_ms());
    core.subscribe(client.now_ms(), [topic.to_owned()]);
    let fetching = client.with_own_connections();
    let lanes =
        Connections { plain: client.clone(), fetching, group: client.clone(), group_id: None };
    let (stop, mut calls) = (stop_signal(), JoinSet::new());
    // The last broker that has answered a fetch. Each answer's records are taken before the next answer.
    let mut source = -1;
    while !stop.load(Ordering::SeqCst) {
        take_all(&mut core, member, source, client.now_ms())?;
        match core.poll(client.now_ms(), &client.cluster()) {
            Action::Call(call) => {
                if let Call::Fetch(broker, _) = &call {
                    report(ShareEvent::Fetch { member, broker: broker.0 });
                }
                calls.spawn(execute(lanes.clone(), call));
            }
            Action::Learn(hint) => client.update_cluster(|cluster| cluster.after_hint(&hint)),
            Action::Acknowledged(acknowledged) => report_outcome(member, &acknowledged),
            Action::Wait { until_ms } => tokio::select! {
                Some(outcome) = calls.join_next() => {
                    let outcome = outcome?;
                    if let share::Outcome::Fetched(broker, _) = &outcome {
                        source = broker.0;
                    }
                    core.handle_response(client.now_ms(), outcome);
                }
                () = sleep_until(client.at(until_ms)) => {}
            },
            Action::LocksLost(..) | Action::Warn(_) | Action::Finished => {}
        }
    }
    Ok(())
}

/// Acknowledges the records that have come, and asks for more.
fn take_all(core: &mut share::Consumer, member: Process, broker: i32, now_ms: u64) -> Outcome {
    loop {
        let records = match core.take(now_ms, DEMAND) {
            Ok(records) if records.is_empty() => return Ok(()),
            Ok(records) => records,
            Err(error @ ConsumerError::BatchReleased { .. }) => return Err(error.into()),
            Err(error) if error.disposition() == Disposition::Fatal => return Err(error.into()),
            Err(_) => continue,
        };
        for record in &records {
            let Some(kind) = receive(member, broker, record) else { continue };
            report_ack(member, record.partition(), record.offset(), kind, AckStatus::Sent);
            let acknowledgement = match kind {
                AckType::Accept => Acknowledgement::Accept,
                AckType::Release => Acknowledgement::Release,
                AckType::Reject => Acknowledgement::Reject,
            };
            core.acknowledge(record, acknowledgement);
        }
    }
}

fn report_outcome(member: Process, Acknowledged { partition, batches, outcome }: &Acknowledged) {
    let status = match outcome {
        Ok(()) => AckStatus::Confirmed,
        // It was never sent.
        Err(ConsumerError::LockLost { .. }) => AckStatus::Refused,
        Err(ConsumerError::Refused(refusal))
            if refusal.error_code() == Some(ErrorCode::InvalidRecordState) =>
        {
            AckStatus::Refused
        }
        Err(_) => return,
    };
    for batch in batches {
        if let Some(kind) = batch.acknowledge_types.first().copied().and_then(AckType::from_code) {
            for offset in batch.first_offset..=batch.last_offset {
                report_ack(member, partition.partition, offset, kind, status);
            }
        }
    }
}

/// The worker loop of `ShareConsumer`. All its fetches count as sent at its start, and no outcome is known.
async fn work(bootstrap: &str, topic: &str, member: Process) -> Outcome {
    let settings = [("group.id", topic), ("share.retry.delay.ms", "20")];
    let mut consumer = ShareConsumer::from_properties(properties(bootstrap, &settings))?;
    report(ShareEvent::Fetch { member, broker: -1 });
    consumer.subscribe([topic]);
    let handler = move |record: ShareRecord| async move {
        let decision = receive(member, -1, &record);
        sleep(if decision.is_some() { WORK } else { SLOW_WORK }).await;
        let kind = decision.unwrap_or(AckType::Accept);
        report_ack(member, record.partition(), record.offset(), kind, AckStatus::Sent);
        match kind {
            AckType::Accept => Ok(()),
            AckType::Release => Err(JobError::retry("on purpose")),
            AckType::Reject => Err(JobError::reject("on purpose")),
        }
    };
    let stop = stop_signal();
    let stopped = async {
        while !stop.load(Ordering::SeqCst) {
            sleep(PAUSE).await;
        }
    };
    Ok(consumer.work(CONCURRENCY, handler, stopped).await?)
}

/// Reports all dead letters, and the lag again and again.
async fn watch(bootstrap: &str, group: &str, letters: &str) -> Outcome {
    let (stop, client) = (stop_signal(), connect(bootstrap)?);
    let mut consumer = Consumer::from_properties(properties(bootstrap, &[]))?;
    let partitions = (0..i32::from(PARTITIONS)).map(|index| TopicPartition::new(letters, index));
    consumer.assign(partitions.map(|partition| (partition, StartAt::Earliest)));
    while !stop.load(Ordering::SeqCst) {
        let due = Instant::now() + 5 * PAUSE;
        while let Ok(batch) = timeout_at(due, consumer.poll_batch()).await {
            for record in batch? {
                report(letter_in(&record).ok_or_else(|| format!("{record:?} is no letter"))?);
            }
        }
        report_lag(&client, group).await;
    }
    Ok(())
}

fn letter_in(record: &headwater_consumer::Record) -> Option<ShareEvent> {
    Some(ShareEvent::Letter {
        key: Key(header(record, "partition")?),
        offset: Offset(header(record, "offset")?),
        count: header(record, "delivery.count")?,
        value: Some(job_in(record.value()?)?),
    })
}

fn header<T: FromStr>(record: &headwater_consumer::Record, name: &str) -> Option<T> {
    std::str::from_utf8(record.header(&format!("__dlq.errors.{name}"))?).ok()?.parse().ok()
}

async fn report_lag(client: &Client, group: &str) {
    let all_topics = DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    };
    let request =
        DescribeShareGroupOffsetsRequest { groups: vec![all_topics], ..Default::default() };
    // The coordinator may have moved.
    client.update_cluster(|cluster| cluster.without_coordinator(group));
    match client.call(&Destination::Coordinator { group: group.to_owned() }, &request).await {
        Ok(response) => {
            let topics = response.groups.iter().flat_map(|group| &group.topics);
            for one in topics.flat_map(|topic| &topic.partitions).filter(|one| one.error_code == 0)
            {
                report(ShareEvent::Lag(Key(one.partition_index.unsigned_abs()), one.lag));
            }
        }
        Err(error) => eprintln!("the lag of {group}: {error}"),
    }
}
