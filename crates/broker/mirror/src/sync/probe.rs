//! Runs read-only checks of the source cluster before a mirror is created or altered.

use super::findings::{Findings, Side};
use super::takeover::{self, Verdict};
use super::topics::{self, TopicAction};
use super::{
    Pass, brokers, cluster_id, configs, fence, group_configs, offsets, recovery, security,
    split_outcomes, unused, visibility,
};
use crate::addresses::KnownBrokers;
use crate::config::{Config, connect, connect_locally};
use crate::shared::Shared;
use headwater_client::admin::{DescribeCluster, DescribeLogDirs, PartitionKey, TopicListing};
use headwater_client::internal::core::metadata_request;
use headwater_client::{Destination, MetadataRequestFor};
use headwater_metadata::command::CommandError;
use headwater_metadata::config::SecurityProtocol;
use headwater_metadata::extension::{Mirror, MirrorState};
use headwater_node::{MirrorProbe, MirrorProbeResult};
use headwater_protocol::extension::mirror::finding;
use headwater_security::acl::Operation;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first version of Metadata that returns the authorized operations.
const OPERATIONS_VERSION: i16 = 8;
/// The default replication factor, if the cluster configures none and has enough brokers.
const USUAL_REPLICAS: usize = 3;

/// The error for a source that cannot be used. Its code is INVALID_CONFIG, because clients would retry a code such as
/// BROKER_NOT_AVAILABLE.
fn unusable(reason: String) -> CommandError {
    CommandError::new(ErrorCode::InvalidConfig, reason)
}

pub(crate) async fn probe(
    shared: &Arc<Shared>,
    probe: &MirrorProbe,
) -> Result<MirrorProbeResult, CommandError> {
    let config = Config::parse(&probe.settings).map_err(unusable)?;
    let source = connect(shared, &probe.settings).map_err(unusable)?;
    let unreadable = |reason: String| unusable(format!("The source cannot be read: {reason}"));
    let source_cluster_id = match tokio::time::timeout(SOURCE_TIMEOUT, cluster_id(&source)).await {
        Ok(Ok(id)) if id.is_empty() => return Err(unreadable("it has no cluster id".to_owned())),
        Ok(Ok(id)) => id,
        Ok(Err(error)) => return Err(unreadable(error.to_string())),
        Err(_) => return Err(unreadable(format!("no answer within {SOURCE_TIMEOUT:?}"))),
    };
    KnownBrokers::default().check(source.client()).await.map_err(unreadable)?;
    if probe.checks_fence {
        let mut findings = Findings::default();
        let image = Arc::clone(&shared.node.view().image);
        fence::check_is_possible(&image, &source, &mut findings).await;
        let diagnostics = findings.finish();
        return Ok(MirrorProbeResult { source_cluster_id, diagnostics, ..Default::default() });
    }
    if !probe.recovering.is_empty() {
        let image = Arc::clone(&shared.node.view().image);
        let mirror =
            image.mirror(&probe.name).filter(|it| it.source_cluster_id == source_cluster_id);
        let mirror = mirror.ok_or_else(|| unreadable("it is another cluster".to_owned()))?;
        let local = connect_locally(shared).map_err(unusable)?;
        let pass = Pass { shared, mirror, config: &config, source: &source, local: &local };
        let recovery = recovery::describe(&pass, &probe.recovering).await;
        return Ok(MirrorProbeResult { recovery, ..MirrorProbeResult::default() });
    }
    let may_take_over = probe.is_creation && probe.settings.is_reverse();
    if !probe.is_thorough && !may_take_over {
        return Ok(MirrorProbeResult { source_cluster_id, ..MirrorProbeResult::default() });
    }
    let mirror = Mirror {
        name: probe.name.clone(),
        source_cluster_id: source_cluster_id.clone(),
        settings: probe.settings.clone(),
        state: MirrorState::Mirroring,
        fences_source: false,
    };
    let local = connect_locally(shared).map_err(unusable)?;
    let pass = Pass { shared, mirror: &mirror, config: &config, source: &source, local: &local };
    let mut listing = topics::list(&source).await.map_err(|error| unreadable(error.to_string()))?;
    let (image, mut findings) = (pass.image(), Findings::default());
    listing.retain(|name, _| topics::is_included(&pass, &image, name));

    let with_action = |action: TopicAction| -> Vec<&TopicListing> {
        listing.values().filter(|it| topics::planned_action(&pass, &image, it) == action).collect()
    };
    let mut in_use = with_action(TopicAction::NameInUse);
    for name in unused::find(&pass, &in_use).await {
        in_use.retain(|topic| topic.name != name);
        let text = format!(
            "The local topic '{name}' is unused, so the copy replaces it. Its service takes no changes until the cut-over."
        );
        findings.warn(finding::READ_ONLY, &name, text);
    }
    let verdicts = takeover::check(&pass, &image, &in_use).await;
    for (TopicListing { name, .. }, verdict) in verdicts.map_err(|it| unreadable(it.to_string()))? {
        match verdict {
            Verdict::ReadOnlyAtSource(text) if !probe.is_thorough => {
                return Err(CommandError::new(ErrorCode::PolicyViolation, text));
            }
            Verdict::ReadOnlyAtSource(text) | Verdict::Conflict(text) => {
                findings.block(finding::CONFLICT, name, text);
            }
            Verdict::Takeover => {
                let text =
                    format!("The local topic '{name}' becomes read-only until the cut-over.");
                findings.warn(finding::READ_ONLY, name, text);
            }
        }
    }
    if !probe.is_thorough {
        return Ok(MirrorProbeResult { source_cluster_id, ..MirrorProbeResult::default() });
    }
    if image.cluster_id().is_some_and(|own| **own == *source_cluster_id) {
        findings.block(finding::SOURCE, "", "The source has the id of this cluster.".to_owned());
    }
    let (factor, brokers) = (config.replication_factor, image.brokers().count());
    if usize::try_from(factor).is_ok_and(|factor| factor > brokers) {
        let text = format!(
            "mirror.replication.factor is {factor}, but the number of brokers here is {brokers}. Lower it, or add brokers."
        );
        findings.block(finding::CONFLICT, "", text);
    }
    let names: Vec<String> = listing.keys().cloned().collect();
    check_reading(&pass, names.clone(), &mut findings).await;
    visibility::check(&pass, Some(&listing), &mut findings).await;
    configs::read(&pass, names, true, &mut findings).await;
    let none = Arc::default();
    offsets::read_source(&pass, &none, false, &mut findings).await;
    group_configs::check(&pass, &mut findings).await;
    brokers::check(&pass, &mut findings).await;
    if let Some(acls) = security::read_acls(&pass, &mut findings).await {
        brokers::compare_access(&pass, &mut findings).await;
        if !acls.is_empty() {
            check_own_principal(&pass, &mut findings);
        }
    }
    security::read_quotas(&pass, &mut findings).await;
    security::check_users(&pass, &mut findings).await;
    let new = with_action(TopicAction::Copy).into_iter().map(|it| it.name.as_str()).collect();
    check_space(&pass, &new, &mut findings).await;

    let topics = listing
        .values()
        .map(|topic| (topic.name.clone(), i32::try_from(topic.partitions).unwrap_or(i32::MAX)));
    Ok(MirrorProbeResult {
        source_cluster_id,
        topics: topics.collect(),
        diagnostics: findings.finish(),
        recovery: Vec::new(),
    })
}

/// Checks that the mirror has READ permission on these source topics. Kafka before 2.3 does not report authorized
/// operations, so with such a source only the first fetch reveals a missing permission.
async fn check_reading(pass: &Pass<'_>, names: Vec<String>, findings: &mut Findings) {
    let mut request = metadata_request(&MetadataRequestFor::Topics(names), OPERATIONS_VERSION);
    request.include_topic_authorized_operations = true;
    let Ok(response) = pass.source.client().call(&Destination::AnyBroker, &request).await else {
        return;
    };
    let read = 1_i32 << Operation::Read.code();
    for topic in &response.topics {
        let operations = topic.topic_authorized_operations;
        if let Some(name) = topic.name.as_deref()
            && operations != i32::MIN
            && operations & read == 0
        {
            let text =
                format!("The mirror's principal lacks READ on topic '{name}' at the source.");
            findings.block(finding::PERMISSION, name, text);
        }
    }
}

/// Warns if the brokers' principal is not a super user. That principal is known only for a PLAINTEXT inter-broker
/// listener. With any other listener, the check passes if `super.users` is not empty.
fn check_own_principal(pass: &Pass<'_>, findings: &mut Findings) {
    let server = pass.shared.node.server();
    let is_anonymous = server.listeners.iter().any(|listener| {
        listener.name == server.inter_broker_listener
            && listener.security_protocol == SecurityProtocol::Plaintext
    });
    let listed = server.given().get("super.users").map_or("", |users| &**users);
    let may_be_own = |user: &str| !user.is_empty() && (!is_anonymous || user == "User:ANONYMOUS");
    if security::has_authorizer(pass) && !listed.split(';').map(str::trim).any(may_be_own) {
        let text = "The copied ACLs would bind this cluster's brokers too. Add their principal to super.users.";
        findings.warn(finding::PERMISSION, "", text.to_owned());
    }
}

async fn check_space(pass: &Pass<'_>, topics: &BTreeSet<&str>, findings: &mut Findings) {
    if topics.is_empty() {
        return;
    }
    let cluster = pass.source.describe_cluster(DescribeCluster::default()).await;
    let brokers = cluster.iter().flat_map(|cluster| &cluster.brokers).map(|one| one.id).collect();
    let call = DescribeLogDirs { brokers, replicas: None };
    let (theirs, error) = split_outcomes(pass.source.describe_log_dirs(call).await);
    if let Some(error) = cluster.err().or(error) {
        findings.record_failure(Side::Source, "read the sizes of topics", &error, false);
        return;
    }
    let mut sizes: BTreeMap<&PartitionKey, i64> = BTreeMap::new();
    for (key, replica) in theirs.values().flatten().flat_map(|log_dir| &log_dir.replicas) {
        if topics.contains(key.topic.as_str()) {
            let size = sizes.entry(key).or_default();
            *size = replica.size_bytes.max(*size);
        }
    }

    let view = pass.shared.node.view();
    let active = view.image.brokers().filter(|broker| broker.is_active());
    let brokers: Vec<BrokerId> = active.map(|broker| broker.id).collect();
    let chosen = Some(pass.config.replication_factor).filter(|factor| *factor > 0);
    let usual = i64::try_from(brokers.len().min(USUAL_REPLICAS)).unwrap_or(1);
    let factor = chosen.or(view.settings.default_replication_factor).map_or(usual, i64::from);
    let call = DescribeLogDirs { brokers, replicas: Some(Vec::new()) };
    let (ours, error) = split_outcomes(pass.local.describe_log_dirs(call).await);
    if let Some(error) = error {
        findings.record_failure(Side::Local, "read the free disk space", &error, false);
        return;
    }
    let free = ours.values().flatten().filter_map(|log_dir| log_dir.usable_bytes);
    let Some(free) = free.reduce(i64::saturating_add) else { return };
    let needed = sizes.into_values().fold(0, i64::saturating_add).saturating_mul(factor);
    let text = format!(
        "The copies need {} MiB at replication factor {factor}, and {} MiB are free. Tiered data is not counted.",
        needed >> 20,
        free >> 20,
    );
    findings.add(finding::DISK_SPACE, "", text, needed > free);
}
