//! Fetches records from both clusters for the comparison, in rounds that bound its memory.

use super::Progress;
use super::records::{Differences, Fetched, RecordComparison};
use crate::sync::Pass;
use crate::sync::findings::{Findings, Side};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::internal::calls::InFlightCalls;
use headwater_client::{AdminClient, CallError, Client, MetadataRequestFor, Route};
use headwater_node::parse_mirrored;
use headwater_protocol::extension::mirror::finding;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use headwater_protocol::wire::Records;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::time::Duration;

/// The most that one round requests from each cluster. A single batch may be larger.
const ROUND_BYTES_MAX: i32 = 16 << 20;
/// A partition's first fetch size when only its newest records are read, and when all are.
const NEWEST_BYTES: i32 = 64 << 10;
const DEEP_BYTES: i32 = 2 << 20;
/// How long a fetch may wait, for example for tiered storage.
const WAIT_MS: u16 = 2_000;
/// The last version of Fetch that a leader cannot redirect to a follower. It also needs no topic ids.
const VERSION_MAX: i16 = 10;
/// The number of consecutive failed or empty fetches of a partition after which the comparison gives up.
const ATTEMPTS_MAX: u32 = 10;
const BACKOFF: Duration = Duration::from_millis(500);

/// A partition whose records are being compared.
struct Job {
    key: PartitionKey,
    comparison: RecordComparison,
    bytes_max: i32,
    attempts: u32,
}

enum FetchError {
    OutOfRange,
    Other(String),
}

type Responses = BTreeMap<PartitionKey, Result<Fetched, FetchError>>;

/// Runs the comparisons, and returns the differences of those that have reached their end. No partition may occur twice.
pub(super) async fn run(
    pass: &Pass<'_>,
    comparisons: Vec<(PartitionKey, RecordComparison)>,
    is_deep: bool,
    progress: &Progress,
    findings: &mut Findings,
) -> BTreeMap<PartitionKey, Differences> {
    let bytes_max = if is_deep { DEEP_BYTES } else { NEWEST_BYTES };
    let (mut jobs, mut finished) = (VecDeque::new(), BTreeMap::new());
    for (key, comparison) in comparisons {
        if comparison.is_done() {
            finished.insert(key, comparison.finish());
        } else {
            jobs.push_back(Job { key, comparison, bytes_max, attempts: 0 });
        }
    }
    while !jobs.is_empty() {
        let mut room = ROUND_BYTES_MAX;
        let fitting = jobs.iter().take_while(|job| {
            room -= job.bytes_max;
            room >= 0
        });
        let count = fitting.count();
        let round: Vec<Job> = jobs.drain(..count).collect();
        let (mut source, mut local) = tokio::join!(
            fetch(pass.source.client(), Side::Source, &round),
            fetch(pass.local.client(), Side::Local, &round),
        );
        let batches = source.values().flatten().flat_map(|fetched| &fetched.batches);
        let bytes: u64 = batches.map(|batch| batch.size_bytes() as u64).sum();
        let mut failed = BTreeSet::new();
        // Unfinished partitions return to the front, so that only few hold unresolved keys at a time.
        for mut job in round.into_iter().rev() {
            let before = job.comparison.remaining();
            let outcome = job.step(pass, source.remove(&job.key), local.remove(&job.key)).await;
            progress.add(before.saturating_sub(job.comparison.remaining()));
            let key = &job.key;
            match outcome {
                Err(cause) if job.attempts >= ATTEMPTS_MAX => {
                    let text = format!("The comparison of records has ended at {key}: {cause}");
                    findings.block(finding::NOT_COMPARED, "", text);
                    return finished;
                }
                Err(_) => drop(failed.insert(key.topic.clone())),
                Ok(()) if job.attempts >= ATTEMPTS_MAX => {
                    let wanted = [Side::Source, Side::Local].map(|it| job.comparison.wanted(it));
                    let from = wanted.into_iter().flatten().min().unwrap_or_default();
                    let text = format!(
                        "Partition {key} cannot be compared from offset {from} on, because a cluster sends no batch there."
                    );
                    findings.differ(&key.topic, text);
                    report(key, &job.comparison.finish(), findings);
                    continue;
                }
                Ok(()) if job.comparison.is_done() => {
                    let differences = job.comparison.finish();
                    report(key, &differences, findings);
                    finished.insert(job.key, differences);
                    continue;
                }
                Ok(()) => {}
            }
            jobs.push_front(job);
        }
        if !failed.is_empty() {
            tokio::time::sleep(BACKOFF).await;
            let topics = MetadataRequestFor::Topics(failed.into_iter().collect());
            // If a refresh fails, the next fetch fails too, and reports the cause.
            let _ = tokio::join!(
                pass.source.client().refresh(&topics),
                pass.local.client().refresh(&topics)
            );
        }
        if let Some(rate) = pass.config.throttle.filter(|_| is_deep) {
            tokio::time::sleep(Duration::from_millis(bytes.saturating_mul(1_000) / rate.max(1)))
                .await;
        }
    }
    finished
}

impl Job {
    /// Handles the responses of one round. An error asks for new metadata and another attempt.
    async fn step(
        &mut self,
        pass: &Pass<'_>,
        source: Option<Result<Fetched, FetchError>>,
        local: Option<Result<Fetched, FetchError>>,
    ) -> Result<(), String> {
        self.attempts += 1;
        let Some(source) = self.check(pass.source, Side::Source, source).await? else {
            return Ok(());
        };
        let Some(local) = self.check(pass.local, Side::Local, local).await? else { return Ok(()) };
        if self.comparison.step(source, local).map_err(|error| error.to_string())? {
            self.attempts = 0;
        } else if self.bytes_max < ROUND_BYTES_MAX {
            // The next batch may be larger. At the limit the partition is alone in its round, and gets any batch whole.
            (self.bytes_max, self.attempts) = ((self.bytes_max * 4).min(ROUND_BYTES_MAX), 0);
        }
        Ok(())
    }

    /// Returns one side's batches, or `None` if its log start has moved and the partition must be fetched again.
    async fn check(
        &mut self,
        admin: &AdminClient,
        side: Side,
        response: Option<Result<Fetched, FetchError>>,
    ) -> Result<Option<Fetched>, String> {
        let Some(offset) = self.comparison.wanted(side) else {
            return Ok(Some(Fetched::default()));
        };
        let cause = match response {
            Some(Ok(fetched)) => return Ok(Some(fetched)),
            Some(Err(FetchError::OutOfRange)) => {
                let partitions = [(self.key.clone(), OffsetSpec::Earliest)].into();
                let call = ListOffsets { partitions, ..Default::default() };
                let listed = admin.list_offsets(call).await.remove(&self.key);
                if let Some(start) = listed.and_then(|it| it.ok()?.offset).filter(|it| *it > offset)
                {
                    self.comparison.move_start(side, start);
                    self.attempts = 0;
                    return Ok(None);
                }
                "the offset is out of range".to_owned()
            }
            Some(Err(FetchError::Other(cause))) => cause,
            None => "no leader has answered".to_owned(),
        };
        Err(format!("cannot fetch offset {offset} {}: {cause}", side.place()))
    }
}

fn report(key: &PartitionKey, differences: &Differences, findings: &mut Findings) {
    let Differences { span, only_at_source, only_here, changed, unchecked } = differences;
    if let Some((first, last)) = span {
        let text = format!(
            "Partition {key} differs between the offsets {first} and {last}. Records only at the source: \
             {only_at_source}, only here: {only_here}, with other content: {changed}."
        );
        findings.differ(&key.topic, text);
    }
    if *unchecked > 0 {
        let text = format!(
            "Partition {key} has {unchecked} records in only one cluster. It was not checked whether compaction or \
             retention has removed them from the other."
        );
        findings.warn(finding::NOT_COMPARED, &key.topic, text);
    }
}

/// Fetches the wanted offsets from one cluster, with one request for each leader.
async fn fetch(client: &Client, side: Side, jobs: &[Job]) -> Responses {
    let cluster = client.cluster();
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<String, Vec<FetchPartition>>> = BTreeMap::new();
    for Job { key, comparison, bytes_max, .. } in jobs {
        if let Some(fetch_offset) = comparison.wanted(side)
            && let Some((leader, _)) = cluster.leader(&key.topic, key.partition)
        {
            let topics = by_leader.entry(leader).or_default();
            topics.entry(key.topic.clone()).or_default().push(FetchPartition {
                partition: key.partition,
                fetch_offset,
                partition_max_bytes: *bytes_max,
                ..FetchPartition::default()
            });
        }
    }
    let mut calls: InFlightCalls<(FetchRequest, Result<FetchResponse, CallError>)> =
        InFlightCalls::default();
    for (leader, topics) in by_leader {
        let topics = topics.into_iter().map(|(name, partitions)| FetchTopic {
            topic: name.into(),
            partitions,
            ..FetchTopic::default()
        });
        // The default field values make this a consumer's fetch with `read_uncommitted`.
        let request = FetchRequest {
            max_wait_ms: i32::from(WAIT_MS),
            min_bytes: 1,
            max_bytes: 2 * ROUND_BYTES_MAX,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        let client = client.clone();
        calls.push(async move {
            let outcome = send(&client, leader, &request).await;
            (request, outcome)
        });
    }
    let mut responses = Responses::new();
    while !calls.is_empty() {
        match poll_fn(|context| calls.poll_next(context)).await {
            (_, Ok(response)) => {
                for topic in response.responses {
                    for data in topic.partitions {
                        let key = PartitionKey::new(&*topic.topic, data.partition_index);
                        responses.insert(key, parse(data));
                    }
                }
            }
            (request, Err(error)) => {
                for topic in &request.topics {
                    for one in &topic.partitions {
                        let key = PartitionKey::new(&*topic.topic, one.partition);
                        responses.insert(key, Err(FetchError::Other(error.to_string())));
                    }
                }
            }
        }
    }
    responses
}

async fn send(
    client: &Client,
    leader: BrokerId,
    request: &FetchRequest,
) -> Result<FetchResponse, CallError> {
    let connection = client.connection(Route::Broker(leader)).await?;
    let version = connection.version::<FetchRequest>()?.min(VERSION_MAX);
    let timeout = client.config().request_timeout + Duration::from_millis(WAIT_MS.into());
    connection.call(request, version, timeout).await
}

fn parse(data: PartitionData) -> Result<Fetched, FetchError> {
    match data.error_code {
        0 => {}
        code if code == ErrorCode::OffsetOutOfRange.code() => return Err(FetchError::OutOfRange),
        code => {
            let name = ErrorCode::from_code(code).map(|error| error.name().to_owned());
            return Err(FetchError::Other(name.unwrap_or_else(|| format!("error {code}"))));
        }
    }
    match parse_mirrored(data.records.and_then(Records::into_memory).unwrap_or_default()) {
        (batches, Some(fault)) if batches.is_empty() => Err(FetchError::Other(fault.to_string())),
        (batches, _) => Ok(Fetched { batches, high_watermark: data.high_watermark }),
    }
}
