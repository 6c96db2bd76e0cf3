//! Handles requests of the Tier API, which administers tiered storage. The node has already authorized them. Every
//! action except status makes blocking calls to the object store.

use super::{Tier, stopping};
use crate::host::Shared;
use headwater_metadata::command::CommandError;
use headwater_metadata::config::TableRules;
use headwater_metadata::decide::{ConfigRules, check_nodes_support, check_topic_name};
use headwater_metadata::extension::TierChange;
use headwater_metadata::image::{ConfigResource, Configs, Image, TopicImage};
use headwater_metadata::version;
use headwater_node::TierStatus;
use headwater_protocol::extension::set_aside::TIER_READ_ACTION;
use headwater_protocol::extension::tier::{action, backup_tag, resume_fields, store_tag};
use headwater_protocol::messages::tier::{
    TierPartitionStatus, TierRequest, TierResponse, TierTopicStatus,
};
use headwater_protocol::wire::Str;
use headwater_tier::{
    Error, ErrorKind, Loss, Manifest, ORIGIN_CONFIG, RETENTION_CONFIG, Relation, RemoteLocation,
    Segment, Store, TOPIC_ID_CONFIG, copy_cut, load, missing_segments, owner, stored_manifests,
    stored_topics, take_over_store, take_over_topic, verify_segment,
};
use headwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A restored topic begins so many leader epochs after the last one in the store. The lost cluster may have had later
/// ones, and readers find lost records only if no epoch is used twice.
const EPOCH_HEADROOM: i32 = 1_000;

type ActionResult = Result<TierResponse, CommandError>;

pub(super) fn handle(shared: &Arc<Shared>, tier: &Tier, request: &TierRequest) -> TierResponse {
    let answered = match (request.action, request.topics.as_slice()) {
        (action::STATUS, _) => {
            let mut status = status(shared, tier, request);
            if let Some(problem) = tier.backup_problem() {
                status.unknown_tagged_fields.insert(backup_tag::PROBLEM, problem.into());
            }
            Ok(status)
        }
        (TIER_READ_ACTION, _) => crate::set_aside::read(shared, tier, request),
        (action::LIST, _) => list(shared, tier, request),
        (action::VERIFY, [name]) => verify(shared, tier, name, request),
        (action::RESTORE, [name]) => restore(shared, tier, name, request),
        (action::RESUME, _) => resume(shared, tier, request),
        (action::DESCRIBE_OWNER, _) => describe_owner(tier, request),
        (action::COPY_CUT, [name, into]) => copy_cut_segment(shared, tier, name, into, request),
        (action::VERIFY | action::RESTORE, _) => Err(invalid("The request must name one topic.")),
        (action::LIST_BACKUPS | action::READ_BACKUP | action::MARK_RESTORED, _) => {
            crate::backups::requests::handle(shared, tier, request, success(tier))
        }
        (other, _) => Err(invalid(format!("Unknown action {other}."))),
    };
    answered.unwrap_or_else(|error| TierResponse {
        error_code: error.code.code(),
        error_message: error.message.map(Str::from),
        ..success(tier)
    })
}

fn success(tier: &Tier) -> TierResponse {
    TierResponse {
        error_message: None,
        url: tier.url().into(),
        store_problem: tier.store_problem().map(Str::from),
        unknown_tagged_fields: resume_fields(tier.needs_resume()),
        ..TierResponse::default()
    }
}

fn status(shared: &Shared, tier: &Tier, request: &TierRequest) -> TierResponse {
    let (view, now_ms) = (shared.node.view(), shared.runtime.now().wall_ms);
    let named: BTreeSet<&str> = request.topics.iter().map(|name| &**name).collect();
    let mut topics = Vec::new();
    for entry in view.image.tier_topics() {
        let topic = view.image.topic(entry.topic_id);
        let Some(topic) = topic.filter(|topic| named.is_empty() || named.contains(&*topic.name))
        else {
            continue;
        };
        let led = topic.partitions().filter(|(_, one)| one.leader == Some(shared.node.me()));
        let partitions = led.map(|(partition, _)| {
            let found = view.partition(topic.id, partition.0).and_then(|one| one.tier_status());
            let key = TopicPartition { topic: topic.id, partition };
            let mut unknown_tagged_fields = resume_fields(tier.is_behind(key));
            if let Some(since_ms) = found.as_ref().and_then(|found| found.unsaved_since_ms) {
                let age_ms = now_ms.saturating_sub(since_ms).max(0);
                unknown_tagged_fields.insert(store_tag::UNSAVED_AGE_MS, age_ms.to_string().into());
            }
            TierPartitionStatus {
                index: partition.0,
                problem: tier.problem_of(key).map(Str::from),
                unknown_tagged_fields,
                ..found.map(|found| local_status(&found, now_ms)).unwrap_or_default()
            }
        });
        let partitions = partitions.collect();
        topics.push(TierTopicStatus { partitions, ..topic_in_use(topic, entry.tier_id) });
    }
    let seconds_until_full = tier.seconds_until_full().map_or(-1, signed);
    TierResponse { topics, seconds_until_full, ..success(tier) }
}

fn topic_in_use(topic: &TopicImage, tier_id: Uuid) -> TierTopicStatus {
    TierTopicStatus {
        name: Str::from(&*topic.name),
        tier_id,
        partition_count: count(topic.partition_count()),
        is_in_use: true,
        ..TierTopicStatus::default()
    }
}

fn local_status(found: &TierStatus, now_ms: i64) -> TierPartitionStatus {
    let age_ms = |since_ms| now_ms.saturating_sub(since_ms).max(0);
    TierPartitionStatus {
        local_start_offset: found.local_start.0,
        local_bytes: signed(found.local_bytes),
        pending_bytes: signed(found.pending_bytes),
        pending_age_ms: found.pending_since_ms.map_or(0, age_ms),
        ..found.manifest.as_deref().map(remote_status).unwrap_or_default()
    }
}

fn remote_status(manifest: &Manifest) -> TierPartitionStatus {
    TierPartitionStatus {
        index: manifest.location.partition.0,
        start_offset: manifest.start.0,
        remote_end_offset: manifest.end().0,
        remote_segments: count(manifest.segments.len()),
        remote_bytes: signed(manifest.bytes()),
        cut_segments: count(manifest.cut.len()),
        problem: None,
        ..TierPartitionStatus::default()
    }
}

fn list(shared: &Shared, tier: &Tier, request: &TierRequest) -> ActionResult {
    let store = &**tier.store().map_err(failure)?;
    let store_cluster_id = readable_owner(store).map_err(failure)?.into();
    let stored = stored_topics(store).map_err(failure)?;
    let image = Arc::clone(&shared.node.view().image);
    let mut topics = Vec::new();
    for (name, tier_id) in stored.into_iter().filter(|(_, id)| !is_being_deleted(&image, *id)) {
        let is_asked = request.topics.iter().any(|asked| **asked == *name)
            && (request.tier_id.is_zero() || request.tier_id == tier_id);
        let found = if is_asked { stored_manifests(store, &name, tier_id) } else { Ok(vec![]) };
        let missing =
            missing_offsets(store, found.as_deref().unwrap_or_default()).map_err(failure)?;
        if let Some(topic) = topic_using(&image, tier_id).filter(|topic| *topic.name == *name) {
            topics.push(with_missing(
                with_id(topic_in_use(topic, tier_id), Some(topic.id)),
                &missing,
            ));
            continue;
        }
        let topic_id = found.as_deref().ok().and_then(stored_id);
        let (partition_count, partitions) = match finding(found)? {
            Ok(all) => (partition_count(&all), all.iter().map(remote_status).collect()),
            // Report the error for this topic only, because other topics can still be restored.
            Err(error) => {
                let problem = Some(Str::from(error.message));
                (0, vec![TierPartitionStatus { index: -1, problem, ..Default::default() }])
            }
        };
        let name = name.into();
        let listed =
            TierTopicStatus { name, tier_id, partition_count, partitions, ..Default::default() };
        topics.push(with_missing(with_id(listed, topic_id), &missing));
    }
    Ok(TierResponse { store_cluster_id, topics, ..success(tier) })
}

/// Names the offsets whose objects are missing, with one text for each partition.
fn missing_offsets(store: &dyn Store, manifests: &[Manifest]) -> Result<Vec<String>, Error> {
    let mut texts = Vec::new();
    for manifest in manifests {
        let missing = missing_segments(store, manifest)?;
        if let Some((first, last)) = missing.first().zip(missing.last()) {
            let RemoteLocation { topic, partition, .. } = &manifest.location;
            texts.push(format!(
                "{topic}-{partition}: the store lacks {} of {} segments, between the offsets {} and {}",
                missing.len(),
                manifest.segments.len(),
                first.base.max(manifest.start),
                last.end.0 - 1
            ));
        }
    }
    Ok(texts)
}

fn with_missing(mut topic: TierTopicStatus, missing: &[String]) -> TierTopicStatus {
    if !missing.is_empty() {
        topic.unknown_tagged_fields.insert(store_tag::MISSING, missing.join("\n").into());
    }
    topic
}

/// Returns the id of the cluster that owns the object store. The id is empty if there is no owner or `cluster.json` is
/// damaged; taking over the store repairs that file.
fn readable_owner(store: &dyn Store) -> Result<String, Error> {
    match owner(store) {
        Err(error) if error.kind == ErrorKind::Damaged => Ok(String::new()),
        found => Ok(found?.unwrap_or_default()),
    }
}

fn verify(shared: &Shared, tier: &Tier, name: &str, request: &TierRequest) -> ActionResult {
    let (view, index) = (shared.node.view(), request.partition);
    let topic = view.image.topic_named(name);
    let topic = topic.filter(|topic| topic.partition(PartitionIndex(index)).is_some());
    let (topic, entry) = topic
        .and_then(|topic| Some((topic, view.image.tier_topic(topic.id)?)))
        .ok_or_else(|| {
            let text = format!("There is no tiered partition {name}-{index}.");
            CommandError::new(ErrorCode::UnknownTopicOrPartition, text)
        })?;
    let store = &**tier.store().map_err(failure)?;
    let partition = PartitionIndex(index);
    let location =
        RemoteLocation { topic: Arc::clone(&topic.name), tier_id: entry.tier_id, partition };
    // Read the in-memory manifest before the one in the store. In this order, the stored manifest must be at least as
    // new, so an older one is a real problem.
    let known = view.partition(topic.id, index).and_then(|one| one.tier_status()?.manifest);
    let (mut response, mut problems) = (success(tier), Vec::new());
    match finding(load(store, &location))? {
        Ok(manifest) => {
            let from = Offset(request.offset).max(manifest.start);
            let is_older = known.is_some_and(|known| known.revision > manifest.revision);
            if is_older || manifest.cluster_id != tier.cluster_id() {
                problems.push(format!("{} is not the leader's last one", location.manifest_key()));
            }
            if let Some(segment) = manifest.segments.iter().find(|one| one.end.covers(from)) {
                if segment.base > from {
                    let (first, last) = (from.0, segment.base.0 - 1);
                    problems.push(format!("the offsets {first} to {last} are in no segment"));
                }
                let deadline_ms =
                    shared.runtime.now().deadline_after(i64::from(request.timeout_ms));
                match finding(check_segment(tier, store, &location, segment, deadline_ms))? {
                    Ok(bytes) => response.verified_bytes = signed(bytes),
                    Err(error) => problems.push(error.message),
                }
                if segment.end < manifest.end() {
                    response.next_offset = segment.end.0;
                }
            }
        }
        Err(error) => {
            let is_due =
                known.is_some_and(|known| known.revision > 0) || entry.uploaded.contains(&index);
            problems.extend((is_due || error.kind != ErrorKind::NotFound).then_some(error.message));
        }
    }
    let problem = (!problems.is_empty()).then(|| Str::from(problems.join("; ")));
    let partitions = vec![TierPartitionStatus { index, problem, ..TierPartitionStatus::default() }];
    response.topics.push(TierTopicStatus { partitions, ..topic_in_use(topic, entry.tier_id) });
    Ok(response)
}

fn describe_owner(tier: &Tier, request: &TierRequest) -> ActionResult {
    let report = tier.report_owner(request).map_err(take_over_failure)?;
    let mut response = success(tier);
    let fields = &mut response.unknown_tagged_fields;
    fields.insert(store_tag::OWNER, report.encode());
    if request.unknown_tagged_fields.get(store_tag::LOSSES).is_some()
        && matches!(report.position.relation, Relation::OlderCopy | Relation::OtherStore)
    {
        fields.insert(store_tag::LOSSES, Loss::encode_all(&tier.losses().map_err(failure)?));
    }
    Ok(response)
}

fn resume(shared: &Shared, tier: &Tier, request: &TierRequest) -> ActionResult {
    let image = Arc::clone(&shared.node.view().image);
    check_nodes_support(&image, version::RECOVERY)?;
    let Some(_alone) = tier.restoring.try_lock() else {
        return Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, "A restore still runs."));
    };
    let lost = tier.resume(&image, request).map_err(|error| match error.kind {
        // The store is not this cluster's, so a retry cannot help.
        ErrorKind::NotFound | ErrorKind::Damaged => {
            CommandError::new(ErrorCode::InvalidConfig, error.message)
        }
        _ => take_over_failure(error),
    })?;
    let mut response = success(tier);
    response.unknown_tagged_fields.insert(store_tag::MISSING, lost.join("\n").into());
    Ok(response)
}

/// The client repeats a take-over after a conflict, and while the broker watches the owner.
fn take_over_failure(error: Error) -> CommandError {
    match error.kind {
        ErrorKind::Conflict => CommandError::new(ErrorCode::ThrottlingQuotaExceeded, error.message),
        _ => failure(error),
    }
}

/// Copies one cut segment of the topic `name` to the stored topic `into`. `next_offset` is -1 once all are copied.
fn copy_cut_segment(
    shared: &Shared,
    tier: &Tier,
    name: &str,
    into: &str,
    request: &TierRequest,
) -> ActionResult {
    check_topic_name(into)?;
    let (image, partition) =
        (Arc::clone(&shared.node.view().image), PartitionIndex(request.partition));
    if image.topic_named(into).is_some() {
        let text = format!("Topic '{into}' already exists.");
        return Err(CommandError::new(ErrorCode::TopicAlreadyExists, text));
    }
    let topic = image.topic_named(name).filter(|topic| topic.partition(partition).is_some());
    let entry = topic.and_then(|topic| image.tier_topic(topic.id));
    let entry = entry
        .ok_or_else(|| invalid(format!("There is no tiered partition {name}-{partition}.")))?;
    let store = tier.guard().map_err(failure)?;
    let location = RemoteLocation { topic: name.into(), tier_id: entry.tier_id, partition };
    let manifest = load(&store, &location).map_err(failure)?;
    if manifest.cut.is_empty() {
        return Err(invalid(format!("{name}-{partition} has no cut segments.")));
    }
    let (tier_id, copied) = copy_cut(&store, &manifest, into).map_err(failure)?;
    Ok(TierResponse {
        topics: vec![TierTopicStatus { name: into.into(), tier_id, ..TierTopicStatus::default() }],
        next_offset: if copied.is_some() { 0 } else { -1 },
        verified_bytes: copied.map_or(0, signed),
        ..success(tier)
    })
}

/// Verifies one remote segment. Returns the number of bytes checked, or 0 if retention has deleted the segment
/// meanwhile.
fn check_segment(
    tier: &Tier,
    store: &dyn Store,
    location: &RemoteLocation,
    segment: &Segment,
    deadline_ms: u64,
) -> Result<u64, Error> {
    let mut go_on = |_: usize| match (tier.is_stopped(), tier.now_ms() > deadline_ms) {
        (true, _) => Err(stopping()),
        (_, true) => Err(Error::new(ErrorKind::Unavailable, "The request has timed out.")),
        _ => Ok(()),
    };
    match verify_segment(store, location, segment, &mut go_on) {
        Err(error) if error.kind == ErrorKind::NotFound => {
            if load(store, location)?.segments.contains(segment) { Err(error) } else { Ok(0) }
        }
        checked => checked,
    }
}

/// Returns a missing or damaged object as an inner error, which the caller reports as a finding. Any other error fails
/// the request.
fn finding<T>(outcome: Result<T, Error>) -> Result<Result<T, Error>, CommandError> {
    match outcome {
        Err(error) if !matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {
            Err(failure(error))
        }
        outcome => Ok(outcome),
    }
}

fn restore(shared: &Arc<Shared>, tier: &Tier, name: &str, request: &TierRequest) -> ActionResult {
    check_topic_name(name)?;
    let store = &**tier.store().map_err(failure)?;
    // Allow one restore at a time. An earlier one may still run although its request has timed out.
    let Some(_alone) = tier.restoring.try_lock() else {
        return Err(CommandError::new(ErrorCode::ThrottlingQuotaExceeded, "A restore still runs."));
    };
    let (image, tier_id) = (Arc::clone(&shared.node.view().image), request.tier_id);
    match topic_using(&image, tier_id) {
        Some(topic) if *topic.name == *name => return Ok(success(tier)),
        Some(topic) => return Err(invalid(format!("Topic '{}' has that tier id.", topic.name))),
        None if is_being_deleted(&image, tier_id) => {
            return Err(invalid(format!("The stored data of '{name}' is being deleted.")));
        }
        None if image.topic_named(name).is_some() => {
            let text = format!("Topic '{name}' already exists.");
            return Err(CommandError::new(ErrorCode::TopicAlreadyExists, text));
        }
        None => check_nodes_support(&image, version::TIERS)?,
    }
    check_replication_factor(&image, request.replication_factor)?;
    let absent = || {
        let text = format!("The store has no topic {name}/{tier_id}.");
        CommandError::new(ErrorCode::ResourceNotFound, text)
    };
    let mut manifests = stored_manifests(store, name, tier_id).map_err(failure)?;
    if manifests.is_empty() {
        return Err(absent());
    }
    let identity = stored_identity(&manifests);
    if identity.is_some() {
        check_nodes_support(&image, version::RECOVERY)?;
    }
    if request.takes_over {
        let permit = &mut || tier.permit_take_over(request);
        take_over_store(store, tier, permit).map_err(take_over_failure)?;
        tier.become_original();
    }
    let store = &tier.guard_now().map_err(failure)?;
    // Rewrite the manifests only if another cluster owns any of them. The topic may already be restored without this
    // broker knowing yet, and a rewrite would then fence its leaders.
    if manifests.iter().any(|one| one.cluster_id != tier.cluster_id()) {
        manifests = take_over_topic(store, tier.cluster_id(), name, tier_id).map_err(failure)?;
    }
    let newest = manifests.iter().max_by_key(|one| one.leader_epoch).ok_or_else(absent)?;
    let of_records = manifests.iter().flat_map(|one| &one.epochs).map(|one| one.epoch);
    let epoch = of_records.fold(newest.leader_epoch, Ord::max);
    let uploaded =
        manifests.iter().filter(|one| one.end().0 > 0).map(|one| one.location.partition.0);
    let rules = TableRules::of((**shared.node.server()).clone());
    let mut configs = restored_configs(name, &newest.configs, &rules);
    if let Some(deferred) = request.unknown_tagged_fields.get(backup_tag::DEFERRED_CONFIG) {
        configs.retain(|(name, _)| *name.as_bytes() != **deferred);
    }
    configs.extend(identity.map(|it| (TierChange::IDENTITY.to_owned(), it)));
    let change = TierChange::Restore {
        name: name.to_owned(),
        tier_id,
        partitions: partition_count(&manifests),
        replication_factor: request.replication_factor,
        epoch: LeaderEpoch(epoch.0.saturating_add(EPOCH_HEADROOM)),
        uploaded: uploaded.collect(),
        configs,
    };
    tier.change(shared, change)?;
    tracing::info!(topic = name, %tier_id, "a topic was restored from the store");
    Ok(success(tier))
}

/// The id of a stored topic. Release 0.1.2 has stored none.
fn stored_id(manifests: &[Manifest]) -> Option<Uuid> {
    manifests.iter().find_map(|it| it.configs.get(TOPIC_ID_CONFIG)?.parse().ok())
}

/// The value of [`TierChange::IDENTITY`].
fn stored_identity(manifests: &[Manifest]) -> Option<String> {
    let origin = manifests.iter().find_map(|it| it.configs.get(ORIGIN_CONFIG));
    let cluster_id = origin.or(manifests.first().map(|it| &it.cluster_id))?;
    Some(format!("{}@{cluster_id}", stored_id(manifests)?))
}

fn with_id(mut topic: TierTopicStatus, id: Option<Uuid>) -> TierTopicStatus {
    if let Some(id) = id {
        topic.unknown_tagged_fields.insert(backup_tag::TOPIC_ID, id.to_string().into());
    }
    topic
}

/// Checks a restore's replication factor before the store is taken over. The controller checks it too, but by then the
/// take-over has already fenced the cluster that owned the store.
fn check_replication_factor(image: &Image, factor: i16) -> Result<(), CommandError> {
    let brokers = image.brokers().count();
    if factor == -1 || usize::try_from(factor).is_ok_and(|it| (1..=brokers).contains(&it)) {
        return Ok(());
    }
    let text =
        format!("The replication factor must be from 1 to {brokers}, the number of brokers.");
    Err(CommandError::new(ErrorCode::InvalidReplicationFactor, text))
}

/// Returns the configs for a restored topic: those saved in the object store, without any that this cluster rejects.
fn restored_configs(
    topic: &str,
    stored: &BTreeMap<String, String>,
    rules: &TableRules,
) -> Vec<(String, String)> {
    // Default to unlimited retention, because the old cluster's defaults are unknown and ours could delete the restored
    // records at once.
    let first =
        [("remote.storage.enable", "true"), ("retention.bytes", "-1"), ("retention.ms", "-1")];
    let mut configs: Configs =
        first.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let (resource, none) = (ConfigResource::topic(topic), Configs::new());
    if rules.validate(&resource, &configs, &none).is_err() {
        // Override `cleanup.policy`, because this cluster's default may be `compact`, which a tiered topic does not
        // allow.
        configs.insert("cleanup.policy".into(), "delete".into());
    }
    let mut kept: Vec<_> =
        stored.iter().filter(|(name, _)| !name.ends_with(".throttled.replicas")).collect();
    kept.retain(|(name, _)| {
        ![TOPIC_ID_CONFIG, ORIGIN_CONFIG, RETENTION_CONFIG].contains(&name.as_str())
    });
    // Add the `retention.*` configs first, because the rules validate other configs against them.
    kept.sort_by_key(|(name, _)| !name.starts_with("retention."));
    for (name, value) in kept {
        let mut tried = configs.clone();
        tried.insert(name.as_str().into(), value.as_str().into());
        match rules.validate(&resource, &tried, &none) {
            Ok(()) => configs = tried,
            Err(error) => tracing::warn!(topic, config = %name, %error, "a config is not restored"),
        }
    }
    configs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// The topic's partition count. Counting the manifests is not enough, because a newly added partition may not have one
/// yet.
pub(super) fn partition_count(manifests: &[Manifest]) -> i32 {
    let counts =
        manifests.iter().map(|it| it.partitions.max(it.location.partition.0.saturating_add(1)));
    counts.max().unwrap_or(0)
}

fn topic_using(image: &Image, tier_id: Uuid) -> Option<&Arc<TopicImage>> {
    image.topic(image.tier_topics().find(|entry| entry.tier_id == tier_id)?.topic_id)
}

fn is_being_deleted(image: &Image, tier_id: Uuid) -> bool {
    image.tier_deletions().any(|deletion| deletion.tier_id == tier_id)
}

pub(crate) fn failure(error: Error) -> CommandError {
    let code = match error.kind {
        ErrorKind::Misconfigured | ErrorKind::Outdated => ErrorCode::InvalidConfig,
        _ => ErrorCode::KafkaStorageError,
    };
    CommandError::new(code, error.message)
}

fn invalid(text: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, text)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::config::ServerConfig;

    fn restored(default_policy: &str, stored: &str) -> String {
        let server = ServerConfig::embedded()
            .set("log.cleanup.policy", default_policy)
            .set("remote.log.storage.system.enable", "true")
            .set("remote.log.storage.url", "file:///tier");
        let pairs = stored.split(' ').filter_map(|pair| pair.split_once('='));
        let stored = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let configs = restored_configs("t", &stored, &TableRules::of(server.build().unwrap()));
        configs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_restored_topic_keeps_its_own_retention_and_inherits_none() {
        assert_eq!(
            restored("delete", "leader.replication.throttled.replicas=0:1 unknown=1"),
            "remote.storage.enable=true retention.bytes=-1 retention.ms=-1"
        );
        // This `local.retention.ms` exceeds the default `retention.ms`, so it is valid only together with the topic's
        // own `retention.ms`.
        assert_eq!(
            restored("delete", "local.retention.ms=700000000 retention.ms=800000000"),
            "local.retention.ms=700000000 remote.storage.enable=true retention.bytes=-1 \
             retention.ms=800000000"
        );
    }

    #[test]
    fn a_restored_topic_inherits_no_compaction() {
        assert_eq!(
            restored("compact", "retention.ms=5"),
            "cleanup.policy=delete remote.storage.enable=true retention.bytes=-1 retention.ms=5"
        );
    }
}
