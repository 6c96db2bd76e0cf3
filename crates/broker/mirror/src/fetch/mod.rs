//! Fetches the records of one mirror's partitions that this broker leads.
//!
//! This module is the shell: it owns the connections, the timers and the controller commands, while `fetcher` decides
//! what to send. Each broker of the source has its own connection, with one request in flight.

mod fetcher;
mod logs;

use super::config::{self, Config};
use crate::addresses::{Addresses, Identity, connect, identify};
use crate::missed::{self, Missed};
use crate::shared::Shared;
use crate::sync::{CopyOutcomes, Depth, compare_copies};
use fetcher::{Call, CallResponse, Fetcher, InFlightCall, Next};
use headwater_client::internal::ExponentialBackoff;
use headwater_client::{CallError, Client, Connection, MetadataRequestFor};
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::{Mirror, MirrorChange};
use headwater_node::Throttle;
use headwater_protocol::Request;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_types::{BrokerId, TopicId, TopicPartition};
use logs::NodeLogs;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The interval of the periodic refresh of the source's metadata.
const REFRESH_EVERY_MS: u64 = 5_000;
/// The longest backoff between two refreshes of the source's metadata while a partition has no leader.
const REFRESH_BACKOFF_MS_MAX: u64 = 1_000;
/// While fetching keeps failing, the client for the source is rebuilt once it reaches this age, so that it reads its
/// secrets again.
const CLIENT_AGE_MS_MAX: u64 = 5_000;
/// How often the progress of all partitions is reported.
const REPORT_EVERY_MS: u64 = 1_000;
/// The backoff after a failed controller command.
const CHANGE_BACKOFF_MS: u64 = 1_000;
/// The pause before the next fetch after a small response, which lets records accumulate at the source. Otherwise a
/// busy source would cause many small fetches, and each costs an fsync.
const LINGER_MS: u64 = 20;
/// The response size, in bytes, above which the fetcher skips the `LINGER_MS` pause. A partition with a backlog gets
/// such large responses, so it is fetched without a pause.
const LINGER_BYTES_MAX: u64 = 768 * 1024;
/// A comparison that takes longer is reported to the operator.
const QUIET_COMPARISON_MS: u64 = 10_000;
/// The longest silence on a connection. If the source closed it as idle, a long comparison would start again.
const KEEP_ALIVE_MS: u64 = 30_000;
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Fetches one mirror's records until the future is dropped. Returns only if one of its spawned calls panics.
pub(super) async fn run(shared: Arc<Shared>, mirror: Mirror, mut images: watch::Receiver<()>) {
    let rate = match Config::parse(&mirror.settings) {
        Ok(config) => config.throttle,
        Err(error) => {
            tracing::error!(mirror = %mirror.name, %error, "a mirror's settings are invalid");
            shared.node.mirror_state().set_source_problem(&mirror.name, Some(error));
            return std::future::pending().await;
        }
    };
    let mut shell = Shell::new(Arc::clone(&shared), mirror, rate);
    loop {
        let wait_ms = shell.begin_calls(shared.host.now().monotonic_ms);
        let ended = tokio::select! {
            biased;
            Some(ended) = shell.calls.join_next() => Some(ended),
            Ok(()) = images.changed() => None,
            () = tokio::time::sleep(Duration::from_millis(wait_ms)) => None,
        };
        shared.until_resumed().await;
        let now_ms = shared.host.now().monotonic_ms;
        // Apply new local metadata before handling the response, so that nothing is appended to a partition that was
        // just paused.
        if shell.logs.refresh_view() {
            shell.apply_view(now_ms);
        }
        match ended {
            Some(Ok(event)) => shell.handle(event, now_ms),
            Some(Err(_)) => return,
            None => {}
        }
    }
}

/// The result of a finished background task: a metadata refresh, a connection attempt, a request to the source, a
/// comparison or a controller command.
enum Event {
    /// A metadata refresh for these topics has finished. On success, it holds the source cluster's client.
    Refreshed(Vec<TopicId>, Result<Client, String>),
    /// A new or idle connection, with its broker's description of the cluster.
    Connected(BrokerId, Result<(Connection, Identity), String>),
    Response(BrokerId, InFlightCall, Result<CallResponse, String>),
    Compared(Depth, CopyOutcomes),
    Changed(MirrorChange, Result<(), CommandError>),
    Stored(Vec<(TopicPartition, Missed)>, Result<(), CommandError>),
}

/// The retry state of a call that has at most one attempt in flight, and backs off after an error.
struct RetryState {
    is_running: bool,
    not_before_ms: u64,
    backoff: ExponentialBackoff,
    /// The error of the last attempt.
    problem: Option<String>,
}

impl Default for RetryState {
    fn default() -> Self {
        let backoff = ExponentialBackoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        Self { is_running: false, not_before_ms: 0, backoff, problem: None }
    }
}

impl RetryState {
    fn next_backoff_ms(&mut self) -> u64 {
        u64::try_from(self.backoff.next_pause().as_millis()).unwrap_or(0)
    }

    fn record_failure(&mut self, problem: String, now_ms: u64) {
        self.not_before_ms = now_ms + self.next_backoff_ms();
        self.problem = Some(problem);
    }
}

/// The connection to one leader at the source, and its retry state.
#[derive(Default)]
struct Link {
    connection: Option<Connection>,
    attempts: RetryState,
    /// When its last call has ended.
    used_ms: u64,
}

struct Shell {
    shared: Arc<Shared>,
    mirror: Mirror,
    fetcher: Fetcher,
    logs: NodeLogs,
    throttle: Throttle,
    calls: JoinSet<Event>,
    /// The client that most recently succeeded in fetching the source cluster's metadata.
    client: Option<Client>,
    client_made_ms: u64,
    /// The addresses that `client` has learned, first from `bootstrap.servers`.
    addresses: Addresses,
    /// Whether the next metadata comes from a new client.
    has_new_client: bool,
    refreshes: RetryState,
    refresh_due_ms: u64,
    links: BTreeMap<BrokerId, Link>,
    /// The earliest time for the next controller command. `None` while a command is in flight.
    change_from_ms: Option<u64>,
    /// The running comparisons, with their start times.
    comparisons: BTreeMap<Depth, u64>,
    reported_ms: u64,
    /// The problem currently published in the mirror's status.
    problem: Option<String>,
}

impl Shell {
    fn new(shared: Arc<Shared>, mirror: Mirror, rate: Option<u64>) -> Self {
        let now_ms = shared.host.now().monotonic_ms;
        let mut shell = Self {
            logs: NodeLogs::new(Arc::clone(&shared)),
            shared,
            mirror,
            fetcher: Fetcher::default(),
            throttle: Throttle::new(rate, now_ms),
            calls: JoinSet::new(),
            client: None,
            client_made_ms: now_ms,
            addresses: Addresses::default(),
            has_new_client: true,
            refreshes: RetryState::default(),
            refresh_due_ms: now_ms,
            links: BTreeMap::new(),
            change_from_ms: Some(now_ms),
            comparisons: BTreeMap::new(),
            reported_ms: now_ms,
            problem: None,
        };
        shell.apply_view(now_ms);
        shell
    }

    fn apply_view(&mut self, now_ms: u64) {
        if self.fetcher.assign(self.logs.assigned_topics(&self.mirror.name), now_ms) {
            self.refreshes.backoff.reset();
            self.refreshes.not_before_ms = now_ms;
        }
    }

    /// Starts all calls that are due, and returns the ms until the next one is due.
    fn begin_calls(&mut self, now_ms: u64) -> u64 {
        let leaders = self.fetcher.brokers();
        self.links.retain(|id, link| link.attempts.is_running || leaders.contains(id));
        let mut wait_ms = self.refresh(now_ms).unwrap_or(u64::MAX);
        for &leader in &leaders {
            wait_ms = wait_ms.min(self.send_next(leader, now_ms).unwrap_or(u64::MAX));
        }
        self.submit_change(now_ms);
        self.compare(Depth::Newest, now_ms);
        self.compare(Depth::Whole, now_ms);
        let of_links = leaders.iter().filter_map(|id| self.links.get(id)).map(|one| &one.attempts);
        let of_calls = of_links.chain([&self.refreshes]).find_map(|one| one.problem.clone());
        let problem = of_calls.or_else(|| self.fetcher.problem()).or_else(|| {
            let is_long =
                self.comparisons.values().any(|at_ms| now_ms >= at_ms + QUIET_COMPARISON_MS);
            is_long.then(|| {
                "some partitions wait until their records are compared with the source's".to_owned()
            })
        });
        self.report_problem(problem);
        if now_ms >= self.reported_ms + REPORT_EVERY_MS {
            self.logs.report(&self.mirror.name, now_ms - self.reported_ms);
            self.reported_ms = now_ms;
            let mut stats = self.shared.status.stats.lock();
            stats.entry(self.mirror.name.clone()).or_default().oldest_fetch_ms =
                self.fetcher.oldest_fetch_ms();
        }
        self.logs.end_round();
        wait_ms.min(self.reported_ms + REPORT_EVERY_MS - now_ms)
    }

    /// Starts a refresh of the source's metadata if one is due. Otherwise returns the ms until the next one, if known.
    fn refresh(&mut self, now_ms: u64) -> Option<u64> {
        if self.refreshes.is_running {
            return None;
        }
        if self.fetcher.is_idle() {
            (self.client, self.refreshes.problem) = (None, None);
            return None;
        }
        let is_needed = self.fetcher.needs_metadata() || self.refreshes.problem.is_some();
        let due_ms = if is_needed { now_ms } else { self.refresh_due_ms };
        let due_ms = due_ms.max(self.refreshes.not_before_ms);
        if due_ms > now_ms {
            return Some(due_ms - now_ms);
        }
        if !is_needed {
            self.refreshes.backoff.reset();
        }
        let is_old = self.problem.is_some() && now_ms >= self.client_made_ms + CLIENT_AGE_MS_MAX;
        let client = match &self.client {
            Some(client) if !is_old && self.refreshes.problem.is_none() => Ok(client.clone()),
            _ => {
                (self.client_made_ms, self.has_new_client) = (now_ms, true);
                let admin = config::connect(&self.shared, &self.mirror.settings);
                admin.map(|admin| admin.client().clone())
            }
        };
        let (ids, names) = self.fetcher.topics();
        self.refreshes.is_running = true;
        self.calls
            .spawn_local(async move { Event::Refreshed(ids, read_metadata(client, names).await) });
        None
    }

    /// Starts the next call to a leader. If none is due, returns the ms until the next check, if known.
    fn send_next(&mut self, leader: BrokerId, now_ms: u64) -> Option<u64> {
        let client = self.client.as_ref()?;
        let link = self.links.entry(leader).or_default();
        if link.attempts.is_running {
            return None;
        }
        let pause_ms = link.attempts.not_before_ms.saturating_sub(now_ms);
        let pause_ms = pause_ms.max(self.throttle.wait_ms(now_ms));
        if pause_ms > 0 {
            return Some(pause_ms);
        }
        if link.connection.take_if(|open| open.is_closed()).is_some() {
            self.fetcher.handle_disconnect(leader, now_ms);
        }
        let Some(connection) = link.connection.clone() else {
            let client = client.with_own_connections();
            link.attempts.is_running = true;
            self.calls.spawn_local(async move {
                Event::Connected(leader, connect(&client, leader).await.map_err(describe))
            });
            return None;
        };
        let version = match connection.version::<FetchRequest>() {
            Ok(version) => version,
            Err(error) => {
                link.connection = None;
                link.attempts.record_failure(describe(error), now_ms);
                return None;
            }
        };
        let bytes_max = self.throttle.bytes_max();
        match self.fetcher.next_call(leader, version, bytes_max, &mut self.logs, now_ms) {
            Next::Wait(_) if now_ms >= link.used_ms + KEEP_ALIVE_MS => {
                let client = client.clone();
                link.attempts.is_running = true;
                self.calls.spawn_local(async move {
                    Event::Connected(leader, identify(&client, connection).await.map_err(describe))
                });
                None
            }
            Next::Wait(wait_ms) => Some(wait_ms),
            Next::Send(call, requested) => {
                let timeout = client.config().request_timeout + fetcher::WAIT_MAX;
                link.attempts.is_running = true;
                self.calls.spawn_local(async move {
                    let response = send(&connection, call, timeout).await;
                    Event::Response(leader, requested, response.map_err(describe))
                });
                None
            }
        }
    }

    /// Starts to compare the partitions whose last batch has proved nothing.
    fn compare(&mut self, depth: Depth, now_ms: u64) {
        if self.comparisons.contains_key(&depth) {
            return;
        }
        let due = self.fetcher.begin_comparison(depth, &mut self.logs, now_ms);
        if !due.is_empty() {
            self.comparisons.insert(depth, now_ms);
            let (shared, mirror) = (Arc::clone(&self.shared), self.mirror.clone());
            self.calls.spawn_local(async move {
                Event::Compared(depth, compare_copies(&shared, &mirror, &due, depth).await)
            });
        }
    }

    fn submit_change(&mut self, now_ms: u64) {
        if self.change_from_ms.is_none_or(|from_ms| from_ms > now_ms) {
            return;
        }
        let change = self.fetcher.next_change();
        let losses = self.fetcher.missed();
        if change.is_none() && losses.is_empty() {
            return;
        }
        self.change_from_ms = None;
        let (shared, mirror) = (Arc::clone(&self.shared), self.mirror.name.clone());
        self.calls.spawn_local(async move {
            let Some(change) = change else {
                let outcome = missed::store(&shared, &mirror, &losses).await;
                return Event::Stored(losses, outcome);
            };
            let outcome = crate::shared::change(&shared, &mirror, change.clone()).await;
            Event::Changed(change, outcome.map(drop))
        });
    }

    fn handle(&mut self, event: Event, now_ms: u64) {
        match event {
            Event::Refreshed(topics, client) => self.handle_metadata(&topics, client, now_ms),
            Event::Connected(leader, outcome) => {
                let checked = outcome.and_then(|(connection, theirs)| {
                    self.check_cluster(&theirs.cluster_id)?;
                    self.addresses.check_answer(leader, theirs.addresses).map(|()| connection)
                });
                if let Some((link, connection)) = self.complete_call(leader, checked, now_ms) {
                    link.connection = Some(connection);
                }
            }
            Event::Response(leader, requested, outcome) => {
                let Some((link, response)) = self.complete_call(leader, outcome, now_ms) else {
                    return;
                };
                link.attempts.backoff.reset();
                link.attempts.problem = None;
                let bytes =
                    self.fetcher.handle_response(&requested, response, &mut self.logs, now_ms);
                self.throttle.charge(bytes, now_ms);
                if (1..=LINGER_BYTES_MAX).contains(&bytes)
                    && let Some(link) = self.links.get_mut(&leader)
                {
                    link.attempts.not_before_ms = now_ms + LINGER_MS;
                }
                let mut stats = self.shared.status.stats.lock();
                stats.entry(self.mirror.name.clone()).or_default().bytes += bytes;
            }
            Event::Compared(depth, outcomes) => {
                self.comparisons.remove(&depth);
                self.fetcher.end_comparison(depth, outcomes, now_ms);
            }
            Event::Changed(change, Ok(())) => {
                self.change_from_ms = Some(now_ms);
                if let MirrorChange::Fail(failures) = change {
                    let view = self.shared.node.view();
                    for (key, reason) in failures {
                        self.fetcher.failure_stored(key);
                        let topic = view.image.topic(key.topic).map_or("", |topic| &*topic.name);
                        let (mirror, partition) = (&self.mirror.name, key.partition.0);
                        tracing::error!(%mirror, topic, partition, %reason, "mirroring has failed");
                    }
                }
            }
            Event::Stored(losses, Ok(())) => {
                self.change_from_ms = Some(now_ms);
                for (key, missed) in losses {
                    self.fetcher.missed_stored(key, missed);
                    self.log_missed(key, missed);
                }
            }
            Event::Changed(_, Err(error)) | Event::Stored(_, Err(error)) => {
                self.change_from_ms = Some(now_ms + CHANGE_BACKOFF_MS);
                let mirror = &self.mirror.name;
                if self.shared.host.should_log(&format!("failed changes of mirror {mirror}")) {
                    tracing::warn!(%mirror, %error, "the controller did not change a mirror");
                }
            }
        }
    }

    fn log_missed(&self, key: TopicPartition, missed: Missed) {
        let view = self.shared.node.view();
        let topic = view.image.topic(key.topic).map_or("", |topic| &*topic.name);
        let (mirror, partition) = (&self.mirror.name, key.partition.0);
        match missed {
            Missed::Range { first, start } => tracing::warn!(
                %mirror, topic, partition, first = first.0, last = start.0 - 1,
                "the source has deleted records before they were copied"
            ),
            Missed::Tombstones => tracing::warn!(
                %mirror, topic, partition,
                "the copy may be behind by more than delete.retention.ms, and may miss tombstones"
            ),
        }
    }

    fn handle_metadata(&mut self, topics: &[TopicId], client: Result<Client, String>, now_ms: u64) {
        self.refreshes.is_running = false;
        let checked = client.and_then(|client| {
            let cluster = client.cluster();
            // Reject metadata without brokers. It comes from a source broker that is still starting, and knows no
            // topics either.
            if cluster.brokers().next().is_none() {
                return Err("the source names no broker".to_owned());
            }
            self.check_cluster(cluster.cluster_id().unwrap_or_default())?;
            if std::mem::take(&mut self.has_new_client) {
                self.addresses = Addresses::default();
            }
            // After this error, the next refresh starts at `bootstrap.servers` again.
            self.addresses.merge(Addresses::of(&client)).inspect_err(|_| self.client = None)?;
            Ok((client, cluster))
        });
        match checked {
            Ok((client, cluster)) => {
                self.fetcher.update_metadata(topics, &cluster, now_ms);
                (self.client, self.refreshes.problem) = (Some(client), None);
                self.refresh_due_ms = now_ms + REFRESH_EVERY_MS;
                let pause_ms = self.refreshes.next_backoff_ms().min(REFRESH_BACKOFF_MS_MAX);
                self.refreshes.not_before_ms = now_ms + pause_ms;
            }
            Err(problem) => self.refreshes.record_failure(problem, now_ms),
        }
    }

    /// Checks that `found` is the source's cluster id. If it is another cluster's id, marks all the mirror's topics as
    /// failed.
    fn check_cluster(&mut self, found: &str) -> Result<(), String> {
        let expected = &self.mirror.source_cluster_id;
        if found == expected.as_str() {
            return Ok(());
        }
        if found.is_empty() {
            return Err("the source names no cluster id".to_owned());
        }
        let reason = format!("another cluster is at the source's address: {found}, not {expected}");
        self.fetcher.fail_all(&reason);
        Err(reason)
    }

    /// Records the outcome of a request to a source leader. After an error, the fetcher drops the connection, backs off
    /// and refreshes the source's metadata.
    fn complete_call<T>(
        &mut self,
        leader: BrokerId,
        outcome: Result<T, String>,
        now_ms: u64,
    ) -> Option<(&mut Link, T)> {
        let link = self.links.get_mut(&leader)?;
        (link.attempts.is_running, link.used_ms) = (false, now_ms);
        match outcome {
            Ok(value) => Some((link, value)),
            Err(problem) => {
                link.connection = None;
                link.attempts.record_failure(problem, now_ms);
                self.fetcher.handle_disconnect(leader, now_ms);
                None
            }
        }
    }

    /// Publishes the problem in the mirror's status, and logs when it begins and ends.
    fn report_problem(&mut self, problem: Option<String>) {
        if problem == self.problem {
            return;
        }
        let mirror = &self.mirror.name;
        match (&self.problem, &problem) {
            (None, Some(error)) => {
                tracing::warn!(%mirror, %error, "a mirror cannot fetch, and retries")
            }
            (Some(_), None) => {
                tracing::info!(%mirror, "a mirror's problem with fetching has ended")
            }
            _ => {}
        }
        self.shared.node.mirror_state().set_source_problem(mirror, problem.clone());
        self.problem = problem;
    }
}

fn describe(error: CallError) -> String {
    error.to_string()
}

async fn read_metadata(
    client: Result<Client, String>,
    topics: Vec<String>,
) -> Result<Client, String> {
    let client = client?;
    client.refresh(&MetadataRequestFor::Topics(topics)).await.map_err(describe)?;
    Ok(client)
}

/// Sends a request to a source leader. The connection already honours the source's `throttle_time_ms`.
async fn send(
    connection: &Connection,
    call: Call,
    timeout: Duration,
) -> Result<CallResponse, CallError> {
    Ok(match call {
        Call::Fetch(request, version) => {
            CallResponse::Fetch(connection.call(&*request, version, timeout).await?)
        }
        Call::Epochs(request) => {
            CallResponse::Epochs(call_newest(connection, &request, timeout).await?)
        }
        Call::Range { earliest, latest } => CallResponse::Range {
            earliest: call_newest(connection, &earliest, timeout).await?,
            latest: call_newest(connection, &latest, timeout).await?,
        },
    })
}

async fn call_newest<R: Request>(
    connection: &Connection,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, CallError> {
    connection.call(request, connection.version::<R>()?, timeout).await
}
