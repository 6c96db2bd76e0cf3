//! Writes the dead letters of one share partition (KIP-1191), one batch at a time.
//!
//! A record is archived only when its dead letter is committed. Any failure causes a retry, so a dead letter may be
//! written twice. The broker writes with its own permissions, so the dead-letter topic must opt in with
//! `errors.deadletterqueue.group.enable`.

mod topic;

use super::Env;
use super::dead_letter_batch::{BuildRequest, DeadLetterBatch, Delay, OffsetRange, build};
use super::entry::{Entry, State};
use crate::node::{Node, View};
use crate::outbox::{Outbox, Pool};
use crate::partition::{Partition, PendingAppend};
use crate::peers::{PeerConnection, PeerRequest, PeerResponse};
use crate::settings::topic_config;
use crate::shell::Timer;
use crate::topic_name::is_valid_topic_name;
use headwater_metadata::command::{Command, CreateTopics};
use headwater_metadata::config::ShareGroupConfig;
use headwater_metadata::image::TopicImage;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::wire::{Records, Str};
use headwater_share::SharePartition;
use headwater_types::{ErrorCode, LeaderEpoch, Now, PartitionIndex};
use std::sync::Arc;
use topic::{OPT_IN_CONFIG, new_topic};

/// The maximum number of dead letters in one batch.
const LETTERS_MAX: usize = 500;
/// The backoff after a failed attempt to write dead letters, in ms.
const RETRY_MS: u64 = 1_000;
/// The backoff after a [`Delay::Short`], such as a log that is still being opened.
const SHORT_RETRY_MS: u64 = 50;
/// After this many consecutive `Delay::Short` retries, the delay is treated as a `Delay::Problem`.
const SHORT_RETRIES_MAX: u32 = 200;
/// The timeout of one attempt to write dead letters, in ms.
const ATTEMPT_MAX_MS: u64 = 30_000;
/// The timeout in a Produce request for dead letters: how long the receiving leader waits for its replicas, in ms.
const PRODUCE_TIMEOUT_MS: i32 = 8_000;
/// The minimum time between two log lines about a persistent problem, in ms.
const NOTICE_EVERY_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct DeadLetters {
    stage: Stage,
    /// Counts the attempts, so that the late result of an earlier one is ignored.
    attempt: u64,
    /// The end of the backoff, or the deadline of the attempt.
    until_ms: u64,
    problem: Option<String>,
    next_notice_ms: u64,
    short_retries: u32,
    has_requested_topic: bool,
}

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    Building,
    Built(Result<DeadLetterBatch, Delay>),
    /// The batch was appended to a partition that this broker leads.
    Appended(Arc<Partition>, PendingAppend, Vec<OffsetRange>),
    /// The batch was sent to another broker.
    Sent,
}

impl DeadLetters {
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// The next time at which [`Entry::write_dead_letters`] must run, or `None` if it has no work.
    pub fn next_ms(
        &self,
        core: &SharePartition,
        config: &ShareGroupConfig,
        now: Now,
    ) -> Option<u64> {
        let has_work = !matches!(self.stage, Stage::Idle)
            || (config.dead_letter_topic.is_some() && !core.dead_letters(1).is_empty());
        has_work.then(|| self.until_ms.max(now.monotonic_ms))
    }

    /// Ends the retry backoff, because new metadata may have solved the problem. Returns whether there was a backoff.
    pub fn retry_soon(&mut self) -> bool {
        matches!(self.stage, Stage::Idle) && std::mem::take(&mut self.until_ms) > 0
    }
}

/// The partition that receives the dead letters.
struct Target<'v> {
    topic: &'v TopicImage,
    partition: PartitionIndex,
    bytes_max: usize,
}

impl Entry {
    /// Advances the writing of dead letters as far as possible.
    pub(super) fn write_dead_letters(self: &Arc<Self>, state: &mut State, env: &mut Env<'_>) {
        if let Err(delay) = self
            .continue_dead_letters(state, env)
            .and_then(|()| self.begin_dead_letters(state, env))
        {
            self.delay_dead_letters(state, env, delay);
        }
    }

    fn begin_dead_letters(
        self: &Arc<Self>,
        state: &mut State,
        env: &mut Env<'_>,
    ) -> Result<(), Delay> {
        let is_due = matches!(state.dead_letters.stage, Stage::Idle)
            && state.dead_letters.until_ms <= env.now.monotonic_ms
            && state.config.dead_letter_topic.is_some();
        let Some(core) = state.core.as_ref().filter(|_| is_due) else { return Ok(()) };
        let ranges = core.dead_letters(LETTERS_MAX);
        if ranges.is_empty() {
            (state.dead_letters.problem, state.dead_letters.until_ms) = (None, 0);
            return Ok(());
        }
        let view = env.node.view();
        let bytes_max = self.target(state, env, &view)?.bytes_max;
        let copies_record = state.config.dead_letter_copies_record;
        if copies_record {
            self.log.open_in_background(env.now, env.out);
        }
        let request = BuildRequest { ranges, copies_record, bytes_max, now: env.now };
        let letters = &mut state.dead_letters;
        letters.attempt += 1;
        (letters.stage, letters.until_ms) =
            (Stage::Building, env.now.monotonic_ms + ATTEMPT_MAX_MS);
        let (entry, attempt) = (Arc::clone(self), letters.attempt);
        let task = move |out: &mut Outbox| {
            let built = build(&entry, &request, out);
            let letters = &mut entry.state.lock().dead_letters;
            if letters.attempt == attempt {
                letters.stage = Stage::Built(built);
                out.schedule(Timer::Shares, None);
            }
        };
        env.node.shares.partitions.watch(&self.key);
        env.out.run_task(Pool::Open, Box::new(task));
        Ok(())
    }

    fn continue_dead_letters(
        self: &Arc<Self>,
        state: &mut State,
        env: &mut Env<'_>,
    ) -> Result<(), Delay> {
        let mut stage = std::mem::take(&mut state.dead_letters.stage);
        if let Stage::Built(built) = stage {
            stage = self.send_dead_letters(state, env, built?)?;
        }
        match &stage {
            Stage::Idle => return Ok(()),
            Stage::Building => env.node.shares.partitions.watch(&self.key),
            Stage::Appended(log, pending_append, ranges) => {
                env.node.shares.partitions.watch(&self.key);
                // Ignore the error here, because `is_append_committed` returns it too.
                let _ = log.watch_commits(LeaderEpoch::NONE, Timer::Shares);
                if log.is_append_committed(*pending_append)? {
                    archive(state, ranges);
                    return Ok(());
                }
            }
            Stage::Built(_) | Stage::Sent => {}
        }
        if state.dead_letters.until_ms <= env.now.monotonic_ms {
            return Err(Delay::Problem("the write has timed out".to_owned()));
        }
        state.dead_letters.stage = stage;
        Ok(())
    }

    fn send_dead_letters(
        self: &Arc<Self>,
        state: &mut State,
        env: &mut Env<'_>,
        DeadLetterBatch { batch, ranges }: DeadLetterBatch,
    ) -> Result<Stage, Delay> {
        let view = env.node.view();
        let Target { topic, partition, .. } = self.target(state, env, &view)?;
        let leader = topic.partition(partition).and_then(|image| image.leader);
        let leader =
            leader.ok_or_else(|| Delay::Problem("the partition has no leader".to_owned()))?;
        if leader == env.node.me() {
            let log = view.partition(topic.id, partition.0);
            let log = log.ok_or_else(|| Delay::Problem("the partition is offline".to_owned()))?;
            log.open_in_background(env.now, env.out);
            let appended = log.append(vec![batch], Some(log.min_in_sync()), env.now, env.out)?;
            return Ok(Stage::Appended(Arc::clone(log), PendingAppend::from(&appended), ranges));
        }
        let data = PartitionProduceData {
            index: partition.0,
            records: Some(Records::in_memory(batch.into_bytes())),
            ..PartitionProduceData::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: PRODUCE_TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                name: Str::from(&*topic.name),
                topic_id: topic.id,
                partition_data: vec![data],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let (entry, attempt) = (Arc::clone(self), state.dead_letters.attempt);
        let done = move |node: &Node,
                         response: Result<PeerResponse, String>,
                         now: Now,
                         out: &mut Outbox| {
            entry.change(&mut Env { node, now, out }, |state, env| {
                if state.dead_letters.attempt == attempt && !state.is_dropped {
                    match check(response) {
                        Ok(()) => archive(state, &ranges),
                        Err(problem) => {
                            entry.delay_dead_letters(state, env, Delay::Problem(problem))
                        }
                    }
                }
            });
        };
        let to = (leader, PeerConnection::DeadLetters);
        env.node.shares.peers.send(to, PeerRequest::Produce(request), env.out, Box::new(done));
        Ok(Stage::Sent)
    }

    /// Checks the group's dead letter topic, and requests its creation if it is missing.
    fn target<'v>(
        &self,
        state: &mut State,
        env: &mut Env<'_>,
        view: &'v View,
    ) -> Result<Target<'v>, Delay> {
        let name = state.config.dead_letter_topic.as_deref().ok_or(Delay::Short)?;
        let refuse = |reason: &str| Err(Delay::Problem(reason.to_owned()));
        let prefix = &view.settings.dead_letter_topic_prefix;
        if !is_valid_topic_name(name) || name.starts_with("__") {
            return refuse("the name is not allowed");
        }
        if !name.starts_with(prefix.as_str()) {
            return refuse(&format!(
                "the name must begin with {prefix} (errors.deadletterqueue.topic.name.prefix)"
            ));
        }
        let Some(topic) = view.image.topic_named(name) else {
            if !view.settings.dead_letter_auto_create_topics
                || !view.settings.topic_rules.allows_auto_creation(name)
            {
                return refuse("the topic does not exist");
            }
            let topics = vec![new_topic(env.node, view, name).map_err(Delay::Problem)?];
            let command = Command::CreateTopics(CreateTopics { topics, validate_only: false });
            env.out.submit(command, None);
            if std::mem::replace(&mut state.dead_letters.has_requested_topic, true) {
                return refuse("the topic is not created yet");
            }
            return Err(Delay::Creation);
        };
        let config = topic_config(env.node.server(), &view.image, env.node.me(), topic);
        if !config.accepts_dead_letters {
            return refuse(&format!("the topic needs {OPT_IN_CONFIG}=true"));
        }
        if crate::clients::schemas::is_validated(&config) {
            return refuse("the topic validates schemas");
        }
        let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX).max(1);
        Ok(Target {
            topic,
            partition: PartitionIndex(self.key.partition.partition.0 % count),
            bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(0),
        })
    }

    fn delay_dead_letters(&self, state: &mut State, env: &Env<'_>, delay: Delay) {
        let (letters, now_ms) = (&mut state.dead_letters, env.now.monotonic_ms);
        letters.attempt += 1;
        letters.stage = Stage::Idle;
        let reason = match delay {
            Delay::Short if letters.short_retries < SHORT_RETRIES_MAX => {
                letters.short_retries += 1;
                letters.until_ms = now_ms + SHORT_RETRY_MS;
                return;
            }
            Delay::Short => "a log or the remote tier is not available".to_owned(),
            Delay::Creation => {
                letters.until_ms = now_ms + RETRY_MS;
                return;
            }
            Delay::Problem(reason) => reason,
        };
        letters.until_ms = now_ms + RETRY_MS;
        let topic = state.config.dead_letter_topic.as_deref().unwrap_or_default();
        let problem = format!("{topic}: {reason}");
        if letters.next_notice_ms <= now_ms {
            letters.next_notice_ms = now_ms + NOTICE_EVERY_MS;
            self.notify(
                env,
                "the dead letters of a share group cannot be written",
                problem.clone(),
            );
        }
        letters.problem = Some(problem);
    }
}

/// Archives records whose dead letters are committed.
fn archive(state: &mut State, ranges: &[OffsetRange]) {
    let letters = &mut state.dead_letters;
    (letters.stage, letters.until_ms, letters.problem) = (Stage::Idle, 0, None);
    (letters.short_retries, letters.has_requested_topic) = (0, false);
    if let Some(core) = &mut state.core {
        ranges.iter().for_each(|(first, last)| core.dead_letters_written(*first, *last));
    }
}

/// The outcome of a produce to another broker.
fn check(answer: Result<PeerResponse, String>) -> Result<(), String> {
    let result = match answer? {
        PeerResponse::Produce(response) => {
            response.responses.into_iter().flat_map(|topic| topic.partition_responses).next()
        }
        _ => None,
    };
    match result.and_then(|result| ErrorCode::from_code(result.error_code)) {
        Some(ErrorCode::None) => Ok(()),
        Some(ErrorCode::TopicAuthorizationFailed) => {
            Err("the brokers' principal needs WRITE on the topic".to_owned())
        }
        error => Err(format!(
            "its leader has answered {}",
            error.unwrap_or(ErrorCode::UnknownServerError).name()
        )),
    }
}
