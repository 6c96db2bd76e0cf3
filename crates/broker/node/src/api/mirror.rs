//! Mirror: Headwater's own API, which creates, describes and stops mirrors of other clusters.
//!
//! The request may hold secrets, so error messages never quote a setting. Queries to the source cluster are left to the
//! broker's I/O layer (the shell): see `mirror_state.rs`.

use super::support::{CLUSTER_NOT_ALLOWED, early_refusal, outcome, refusal_of, refusal_of_size};
use super::{mirror_recovery, mirror_visibility};
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::replication::mirror_state::{MirrorDiagnostic, MirrorProbe, MirrorProbeResult};
use crate::replication::mirror_verifications::MirrorVerification;
use headwater_metadata::command::{Command, CommandError, CommandReply};
use headwater_metadata::decide::{check_nodes_support, check_topic_name};
use headwater_metadata::extension::{
    Mirror, MirrorChange, MirrorSettings, MirrorState, MirrorTopic,
};
use headwater_metadata::image::Image;
use headwater_metadata::version;
use headwater_protocol::Refuse;
use headwater_protocol::extension::mirror::{
    DIFFERENCE_ID_DIGITS, PROCESS_TAG, SOURCE_ID_TAG, action, finding, verify,
};
use headwater_protocol::messages::mirror::{
    DescribedMirror, DescribedMirrorPartition, DescribedMirrorTopic, MirrorFailure, MirrorFinding,
    MirrorRequest, MirrorResponse, MirrorSetting,
};
use headwater_protocol::records::crc32c;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, LeaderEpoch, PartitionIndex, Ticket, TopicPartition, hidden};
use std::collections::BTreeSet;

/// The maximum length of a finding or an error in a response. The limit is needed because they may quote text from the
/// source cluster.
const TEXT_CHARS_MAX: usize = 2_000;

const SAME_CLUSTER: &str = "The source has the id of this cluster. A cluster cannot mirror itself, nor a cluster that \
    shares its id through a backup or through cluster.id. Check the source's address, or mirror into a new cluster with \
    empty log directories and an id of its own.";

const NEEDS_DESCRIBE: Str =
    Str::from_static("Topic authorization failed. This needs DESCRIBE on the mirror's topics.");

pub(super) type ActionResult = Result<HandlerResult<MirrorResponse>, CommandError>;

pub(super) fn handle(call: &mut Call<'_>, request: MirrorRequest) -> HandlerResult<MirrorResponse> {
    let items = request.topics.len() + request.settings.len();
    let not_allowed = Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED)));
    // The broker that copies group offsets asks the leaders for the progress of named topics.
    let is_of_node = request.action == action::DESCRIBE
        && !request.topics.is_empty()
        && call.would_allow(Operation::ClusterAction, Resource::Cluster);
    let refusal = match request.action {
        action::DESCRIBE_TOPICS => refusal_of_size(items),
        action::DESCRIBE if is_of_node => None,
        action::DESCRIBE if call.allows_on_cluster(Operation::Describe) => None,
        action::DESCRIBE => not_allowed,
        _ if request.topics.iter().any(|name| hidden::is_alias(name)) => {
            Some((ErrorCode::TopicAuthorizationFailed, Some(NEEDS_DESCRIBE)))
        }
        _ if call.allows_on_cluster(Operation::Alter) => early_refusal(items, request.timeout_ms),
        _ => not_allowed,
    };
    if let Some((error, message)) = refusal {
        return HandlerResult::Now(request.refused(error, message));
    }
    match run_action(call, &request) {
        Ok(HandlerResult::Now(response))
            if !is_of_node && request.action != action::DESCRIBE_TOPICS =>
        {
            HandlerResult::Now(mirror_visibility::shown(call, response))
        }
        Ok(result) => result,
        Err(error) => HandlerResult::Now(mirror_visibility::shown(call, respond(Err(error)))),
    }
}

fn run_action(call: &mut Call<'_>, request: &MirrorRequest) -> ActionResult {
    let name = request.name.to_string();
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    let set_state = |state| MirrorChange::SetState {
        topics: request.topics.iter().map(ToString::to_string).collect(),
        state,
        fences_source: request.fences_source,
    };
    let change = match request.action {
        action::DESCRIBE => {
            let named: BTreeSet<&str> = request.topics.iter().map(|name| &**name).collect();
            let mut mirrors = describe(call, &name)?;
            for mirror in mirrors.iter_mut().filter(|_| !named.is_empty()) {
                mirror.topics.retain(|topic| named.contains(&*topic.name));
                let may_see_texts = call.would_allow(Operation::Describe, Resource::Cluster)
                    && call.may_describe_all();
                if call.would_allow(Operation::ClusterAction, Resource::Cluster) && !may_see_texts {
                    (mirror.settings, mirror.findings) = (Vec::new(), Vec::new());
                }
            }
            return Ok(HandlerResult::Now(respond(Ok(mirrors))));
        }
        action::DESCRIBE_TOPICS => {
            let mut response = respond(Ok(describe_topics(call, &request.topics)));
            if let Some(incarnation) = call.node.incarnation() {
                let process =
                    [call.node.me().0.to_be_bytes(), crc32c(&incarnation.0).to_be_bytes()];
                response.unknown_tagged_fields.insert(PROCESS_TAG, process.concat().into());
            }
            return Ok(HandlerResult::Now(response));
        }
        action::CHECK | action::CREATE | action::ALTER | action::CHECK_FENCE => {
            let given = request.settings.iter();
            let given = given.map(|one| (one.name.to_string(), one.value.to_string()));
            let settings = MirrorSettings(given.collect());
            return PendingProbe { action: request.action, name, settings, deadline_ms }
                .begin(call);
        }
        action::VERIFY => return begin_verification(call, request),
        action::POLL_VERIFY => return poll_verification(call, request),
        action::ACCEPT | action::REVOKE => MirrorChange::Mark {
            keys: request.topics.iter().map(|id| accepted_key(id)).collect::<Result<_, _>>()?,
            is_set: request.action == action::ACCEPT,
        },
        action::PLAN_RECOVERY => return mirror_recovery::plan(call, request),
        action::DESCRIBE_CUTS => return mirror_recovery::describe_cuts(call, &name),
        action::DELETE => MirrorChange::Delete,
        action::PAUSE => set_state(MirrorState::Paused),
        action::RESUME => set_state(MirrorState::Mirroring),
        action::STOP => set_state(MirrorState::Stopping),
        action::RECOVER => set_state(MirrorState::Recovering),
        action::FORCE_STOP => forced_stop(&call.view.image, &name, &request.topics)?,
        other => return Err(invalid(format!("Unknown action {other}."))),
    };
    Ok(submit(call, name, change, deadline_ms))
}

fn accepted_key(id: &str) -> Result<String, CommandError> {
    if id.len() != DIFFERENCE_ID_DIGITS || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        let text = format!("The id of a difference has {DIFFERENCE_ID_DIGITS} hexadecimal digits.");
        return Err(invalid(text));
    }
    Ok(format!("{}{}", Mirror::ACCEPTED_PREFIX, id.to_ascii_lowercase()))
}

fn begin_verification(call: &Call<'_>, request: &MirrorRequest) -> ActionResult {
    let verification = MirrorVerification {
        mirror: find(&call.view.image, &request.name)?.name.clone(),
        topics: request.topics.iter().map(ToString::to_string).collect(),
        is_deep: number(request, verify::DEEP)? != 0,
        wait_ms: number(request, verify::WAIT_MS)?,
    };
    let state = call.node.mirror_state();
    let Some(id) = state.verifications.begin(verification, call.now) else {
        let text = "Too many comparisons of mirrors are running on this broker.";
        return Err(CommandError::new(ErrorCode::PolicyViolation, text));
    };
    state.notify();
    Ok(verification_response(&[(verify::ID, id)], &[]))
}

fn poll_verification(call: &Call<'_>, request: &MirrorRequest) -> ActionResult {
    let id = number(request, verify::ID)?;
    let Some(progress) = call.node.mirror_state().verifications.poll(id, call.now) else {
        return Err(invalid("The comparison was cancelled, or its broker has restarted."));
    };
    let numbers = [
        (verify::DONE, progress.done),
        (verify::TOTAL, progress.total),
        (verify::FINISHED, u64::from(progress.findings.is_some())),
    ];
    Ok(verification_response(&numbers, &progress.findings.unwrap_or_default()))
}

/// Reads a numeric argument from the request's settings.
fn number(request: &MirrorRequest, name: &str) -> Result<u64, CommandError> {
    let Some(setting) = request.settings.iter().find(|one| *one.name == *name) else {
        return Ok(0);
    };
    setting.value.parse().map_err(|_| invalid(format!("{name} must be a number.")))
}

fn verification_response(
    numbers: &[(&str, u64)],
    findings: &[MirrorDiagnostic],
) -> HandlerResult<MirrorResponse> {
    let settings = numbers.iter().map(|&(name, value)| MirrorSetting {
        name: name.into(),
        value: value.to_string().into(),
        ..Default::default()
    });
    HandlerResult::Now(respond(Ok(vec![DescribedMirror {
        settings: settings.collect(),
        findings: findings.iter().map(finding_of).collect(),
        ..Default::default()
    }])))
}

fn forced_stop(image: &Image, name: &str, named: &[Str]) -> Result<MirrorChange, CommandError> {
    let mut topics = Vec::new();
    for topic in named {
        let topic: &str = topic;
        let Some(entry) = image.mirror_topic(topic).filter(|entry| entry.mirror == name) else {
            find(image, name)?;
            let text = format!("Mirror '{name}' has no topic '{topic}'.");
            return Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, text));
        };
        topics.push((entry.id, -1));
    }
    if named.is_empty() {
        let running = image.topics_of_mirror(name).filter(|entry| entry.is_read_only());
        topics.extend(running.map(|entry| (entry.id, -1)));
    }
    Ok(MirrorChange::Stop { topics, is_forced: true, is_whole: named.is_empty() })
}

fn submit(
    call: &mut Call<'_>,
    name: String,
    change: MirrorChange,
    deadline_ms: Option<u64>,
) -> HandlerResult<MirrorResponse> {
    call.command(Command::Mirror { name, change });
    AwaitCommand::park(deadline_ms, |call, wake| {
        let response = respond(outcome(wake, CommandReply::into_items).map(|_| Vec::new()));
        mirror_visibility::shown(call, response)
    })
}

/// A Mirror request that is parked while the shell queries the source cluster.
struct PendingProbe {
    action: i8,
    name: String,
    /// The settings from the request.
    settings: MirrorSettings,
    deadline_ms: Option<u64>,
}

impl PendingProbe {
    fn begin(mut self, call: &mut Call<'_>) -> ActionResult {
        check_nodes_support(&call.view.image, version::MIRRORS)?;
        headwater_metadata::effect::check_mirror(&call.view.image, &self.name, &self.settings)?;
        let mut settings = MirrorSettings::default();
        let is_creation = matches!(self.action, action::CHECK | action::CREATE);
        if !is_creation {
            settings = find(&call.view.image, &self.name)?.settings.clone();
        } else {
            let text = "A mirror's name must follow the rules for the name of a topic.";
            check_topic_name(&self.name).map_err(|_| invalid(text))?;
            self.settings.0.retain(|_, value| !value.is_empty());
        }
        let settings = settings.changed_by(&self.settings).map_err(invalid)?;
        // The metadata must get a secret in the place of its placeholder.
        for (name, value) in &mut self.settings.0 {
            *value = settings.get(name).unwrap_or_default().to_owned();
        }
        let (name, is_thorough) = (self.name.clone(), self.action == action::CHECK);
        let Some(ticket) = call.ticket() else { return Ok(HandlerResult::Close) };
        let (checks_fence, recovering) = (self.action == action::CHECK_FENCE, Vec::new());
        let probe = MirrorProbe {
            name,
            settings,
            is_thorough,
            is_creation,
            checks_fence,
            recovering,
            ticket,
        };
        if !call.node.mirror_state().queue_probe(probe) {
            let text = "Too many requests wait for the source of a mirror.";
            return Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, text));
        }
        let deadline_ms = self.deadline_ms;
        Ok(HandlerResult::Later { parked: Box::new(self), deadline_ms })
    }

    fn finish(&self, call: &mut Call<'_>, probed: MirrorProbeResult) -> ActionResult {
        let (image, settings) = (&call.view.image, self.settings.clone());
        let found = &probed.source_cluster_id;
        if image.cluster_id().is_some_and(|own| **own == **found) {
            return Err(invalid(SAME_CLUSTER));
        }
        let change = match self.action {
            action::CHECK => {
                return Ok(HandlerResult::Now(respond(Ok(vec![
                    self.describe_check(image, probed),
                ]))));
            }
            action::CHECK_FENCE => {
                let findings = probed.diagnostics.iter().map(finding_of).collect();
                let described = DescribedMirror { findings, ..Default::default() };
                return Ok(HandlerResult::Now(respond(Ok(vec![described]))));
            }
            action::CREATE => MirrorChange::Create { source_cluster_id: found.clone(), settings },
            _ => {
                let known = &find(image, &self.name)?.source_cluster_id;
                if known != found {
                    let text = format!("These settings lead to cluster {found}, not to {known}.");
                    return Err(CommandError::new(ErrorCode::InconsistentClusterId, text));
                }
                MirrorChange::Alter(settings)
            }
        };
        Ok(submit(call, self.name.clone(), change, self.deadline_ms))
    }

    fn describe_check(&self, image: &Image, mut probed: MirrorProbeResult) -> DescribedMirror {
        if let Some(known) = image.mirror(&self.name) {
            match known.check_creation(&probed.source_cluster_id, &self.settings) {
                Err(text) => probed.diagnostics.push(blocker(finding::CONFLICT, text)),
                Ok(()) if known.state == MirrorState::Paused => {
                    let text = format!("Mirror '{}' exists, and stays paused.", self.name);
                    probed.diagnostics.push(blocker(finding::CONFLICT, text));
                }
                Ok(()) => {}
            }
        }
        let topics = probed.topics.into_iter().map(|(name, partition_count)| {
            DescribedMirrorTopic { name: name.into(), partition_count, ..Default::default() }
        });
        DescribedMirror {
            name: self.name.as_str().into(),
            source_cluster_id: probed.source_cluster_id.into(),
            findings: probed.diagnostics.iter().map(finding_of).collect(),
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Parked for PendingProbe {
    type Response = MirrorResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<MirrorResponse> {
        let probed = match wake {
            Wake::MirrorProbed(probed) => *probed,
            Wake::Deadline => {
                let text = "The source has not answered in time. Nothing was changed.";
                Err(CommandError::new(ErrorCode::RequestTimedOut, text))
            }
            _ => return Progress::Pending,
        };
        match probed.and_then(|probed| self.finish(call, probed)) {
            Ok(HandlerResult::Now(response)) => {
                Progress::Done(mirror_visibility::shown(call, response))
            }
            Ok(result) => Progress::Handled(result),
            Err(error) => Progress::Done(mirror_visibility::shown(call, respond(Err(error)))),
        }
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        node.mirror_state().withdraw_probe(ticket);
    }
}

/// One mirror, or all if the name is empty.
fn describe(call: &Call<'_>, name: &str) -> Result<Vec<DescribedMirror>, CommandError> {
    let image = &call.view.image;
    Ok(match name {
        "" => image.mirrors().map(|mirror| describe_mirror(call, mirror)).collect(),
        name => vec![describe_mirror(call, find(image, name)?)],
    })
}

fn describe_mirror(call: &Call<'_>, mirror: &Mirror) -> DescribedMirror {
    let (image, board) = (&call.view.image, call.node.mirror_state());
    let (mut diagnostics, survey_age_ms) = match board.timed_diagnostics(&mirror.name) {
        Some((diagnostics, at_ms)) => (diagnostics, age_ms(call, at_ms)),
        None => (Vec::new(), -1),
    };
    if mirror.state != MirrorState::Stopped {
        diagnostics
            .extend(board.source_problem(&mirror.name).map(|it| blocker(finding::SOURCE, it)));
    }
    // Each broker reports forced stops from the metadata, so that no response shows such a stop as a cut-over.
    let stopped = image.topics_of_mirror(&mirror.name).filter(|entry| !entry.is_read_only());
    diagnostics.extend(stopped.filter(|entry| entry.end_sum < 0).map(|entry| MirrorDiagnostic {
        kind: finding::FORCED_STOP,
        subject: entry.name.clone(),
        message: format!("Topic '{}' was stopped by force, so it may lack records.", entry.name),
        is_blocker: false,
    }));
    let accepted = image
        .mirror_marks(&mirror.name)
        .filter_map(|key| key.strip_prefix(Mirror::ACCEPTED_PREFIX));
    diagnostics.extend(accepted.map(|id| MirrorDiagnostic {
        kind: finding::ACCEPTED,
        subject: String::new(),
        message: format!("An operator has accepted the difference {id}."),
        is_blocker: false,
    }));
    let settings = mirror.settings.redacted().map(|(name, value)| MirrorSetting {
        name: name.into(),
        value: value.into(),
        ..Default::default()
    });
    let topics = image.topics_of_mirror(&mirror.name).map(|entry| {
        let topic = topic_of(image, entry);
        let count = if entry.is_read_only() { topic.partition_count } else { 0 };
        let led = (0..count).filter_map(|index| led_partition(call, entry, index));
        let failures = entry.failures.iter().map(|(partition, reason)| MirrorFailure {
            partition_index: partition.0,
            reason: reason.as_str().into(),
            ..Default::default()
        });
        DescribedMirrorTopic { partitions: led.collect(), failures: failures.collect(), ..topic }
    });
    DescribedMirror {
        name: mirror.name.as_str().into(),
        state: mirror.state.code(),
        source_cluster_id: mirror.source_cluster_id.as_str().into(),
        settings: settings.collect(),
        survey_age_ms,
        findings: diagnostics.iter().map(finding_of).collect(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// The mirroring progress of a partition that this broker leads. A closed log has no progress to report, so this never
/// opens one.
fn led_partition(
    call: &Call<'_>,
    entry: &MirrorTopic,
    index: i32,
) -> Option<DescribedMirrorPartition> {
    let key = TopicPartition { topic: entry.id, partition: PartitionIndex(index) };
    let progress = call.node.mirror_state().progress(key)?;
    let offsets =
        call.view.partition(entry.id, index)?.offsets(LeaderEpoch::NONE, call.now).ok()?;
    Some(DescribedMirrorPartition {
        partition_index: index,
        high_watermark: offsets.high_watermark.0,
        last_stable_offset: offsets.last_stable.0,
        source_end: progress.source_end.map_or(-1, |end| end.0),
        contact_age_ms: progress.contact_ms.map_or(-1, |at_ms| age_ms(call, at_ms)),
        offsets_per_second: progress.offsets_per_second,
        ..Default::default()
    })
}

/// Describes which of the named topics are mirrored. The permission checks are not audited, because services send this
/// request at every start, even for topics that they may not access.
fn describe_topics(call: &Call<'_>, names: &[Str]) -> Vec<DescribedMirror> {
    let image = &call.view.image;
    let mut names: BTreeSet<&str> = names.iter().map(|name| &**name).collect();
    let mut most = names.len();
    // A request without names asks whether any mirrored topic exists.
    if names.is_empty() {
        names.extend(image.mirror_entries().map(|entry| entry.name.as_str()));
        most = 1;
    }
    names
        .into_iter()
        .filter_map(|name| image.mirror_topic(name))
        .filter(|entry| call.may_describe(&entry.name))
        .take(most)
        .map(|entry| {
            let mut topic = topic_of(image, entry);
            topic.unknown_tagged_fields.insert(SOURCE_ID_TAG, entry.source_id.0.to_vec().into());
            if !entry.is_read_only() && entry.end_sum >= 0 {
                let tag = headwater_protocol::extension::mirror::IS_COMPLETE_TAG;
                topic.unknown_tagged_fields.insert(tag, Vec::new().into());
            }
            DescribedMirror {
                name: entry.mirror.as_str().into(),
                source_cluster_id: entry.source_cluster_id.as_str().into(),
                topics: vec![topic],
                ..Default::default()
            }
        })
        .collect()
}

fn topic_of(image: &Image, entry: &MirrorTopic) -> DescribedMirrorTopic {
    let count = image.topic(entry.id).map_or(0, |topic| topic.partition_count());
    DescribedMirrorTopic {
        name: entry.name.as_str().into(),
        state: entry.state.code(),
        partition_count: i32::try_from(count).unwrap_or(i32::MAX),
        stop_epoch: entry.stop_epoch.0,
        ..Default::default()
    }
}

pub(super) fn find<'i>(image: &'i Image, name: &str) -> Result<&'i Mirror, CommandError> {
    image.mirror(name).ok_or_else(|| {
        CommandError::new(ErrorCode::ResourceNotFound, format!("There is no mirror '{name}'."))
    })
}

pub(super) fn respond(outcome: Result<Vec<DescribedMirror>, CommandError>) -> MirrorResponse {
    match outcome.map_err(refusal_of) {
        Ok(mirrors) => MirrorResponse { error_message: None, mirrors, ..Default::default() },
        Err((error, message)) => MirrorResponse {
            error_code: error.code(),
            error_message: message.as_deref().map(shortened),
            ..Default::default()
        },
    }
}

fn blocker(kind: &'static str, message: String) -> MirrorDiagnostic {
    MirrorDiagnostic { kind, subject: String::new(), message, is_blocker: true }
}

fn finding_of(diagnostic: &MirrorDiagnostic) -> MirrorFinding {
    MirrorFinding {
        kind: Str::from_static(diagnostic.kind),
        subject: shortened(&diagnostic.subject),
        message: shortened(&diagnostic.message),
        is_blocker: diagnostic.is_blocker,
        ..Default::default()
    }
}

fn shortened(text: &str) -> Str {
    text.chars().take(TEXT_CHARS_MAX).collect::<String>().into()
}

fn age_ms(call: &Call<'_>, at_ms: u64) -> i64 {
    i64::try_from(call.now.monotonic_ms.saturating_sub(at_ms)).unwrap_or(i64::MAX)
}

fn invalid(text: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, text)
}
