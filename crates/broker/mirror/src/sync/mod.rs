//! Copies everything but records: topics, configs, offsets, ACLs and quotas. It also finishes a cut-over.
//!
//! One broker does this for a mirror, in passes. Each pass compares both clusters from scratch, so another broker can
//! take over at any time. A failed step records a finding, and the other steps continue.

mod brokers;
mod compare;
mod configs;
mod confirmation;
mod cutover;
mod drill;
mod ends;
mod fence;
mod findings;
mod group_configs;
mod groups;
mod hosts;
mod jobs;
mod missed;
mod offsets;
mod probe;
mod recovery;
mod security;
mod shares;
mod stopping;
mod takeover;
mod topics;
mod unused;
mod verify;
mod visibility;

pub(super) use compare::{CopyOutcomes, Depth, compare_copies};
pub(super) use probe::probe;
pub(super) use stopping::wants_fence;
pub(super) use verify::verify;

use super::config::{Config, connect, connect_locally};
use crate::addresses::KnownBrokers;
use crate::shared::Shared;
use ends::{Positions, StrayProducers};
use findings::Findings;
use headwater_client::admin::DescribeCluster;
use headwater_client::{AdminClient, AdminError, Outcomes};
use headwater_metadata::extension::{Mirror, MirrorSettings, MirrorState, MirrorTopic};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_types::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stopping::{Stopping, StoppingTopics};
use tokio::sync::watch;
use tokio::time::Instant;
use topics::Listing;

/// The interval between two sync passes while a cut-over is in progress.
const CUTOVER_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum interval at which a cut-over compares configs, ACLs, quotas and users with those of the source cluster.
const SETTINGS_INTERVAL_MS: u64 = 1_000;
/// The time between two passes while the mirror's settings are not known.
const FALLBACK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs one mirror's sync passes until the future is dropped. `images` signals each change of the local metadata.
pub(super) async fn run(shared: Arc<Shared>, mirror: String, mut images: watch::Receiver<()>) {
    let (mut task, mut had_stopped) = (Task::default(), false);
    loop {
        let image = Arc::clone(&shared.node.view().image);
        let before = states(&image, &mirror);
        let mut wait = FALLBACK_INTERVAL;
        if let Some(current) = image.mirror(&mirror) {
            let has_stopped = current.state == MirrorState::Stopped;
            if std::mem::replace(&mut had_stopped, has_stopped) && !has_stopped {
                // The findings of the stopped mirror would hide that the new conflicts are not known yet.
                shared.node.mirror_state().clear_diagnostics(&mirror);
            }
            let began_ms = shared.host.now().monotonic_ms;
            let mut findings = task.pass(&shared, current).await;
            report_from_metadata(&shared.node.view().image, current, &mut findings);
            findings.log_new(&mirror, &mut task.logged);
            shared.node.mirror_state().set_diagnostics(&mirror, findings.finish(), began_ms);
            if let Some((_, config)) = &task.config {
                wait = config.interval;
            }
            if stopping::is_in_progress(&image, current) {
                wait = wait.min(CUTOVER_INTERVAL);
            }
        }
        drop(image);
        let due = Instant::now() + wait;
        while states(&shared.node.view().image, &mirror) == before {
            match tokio::time::timeout_at(due, images.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => break,
            }
        }
    }
}

/// Adds the findings that need no source, and applies the differences that the operator has accepted.
fn report_from_metadata(image: &Image, mirror: &Mirror, findings: &mut Findings) {
    fence::report_local(image, mirror, findings);
    missed::report(image, &mirror.name, |_| true, findings);
    let topics = image.topics_of_mirror(&mirror.name);
    for topic in topics.filter(|topic| topic.is_read_only() && topic.is_deleted_at_source()) {
        topics::report_deleted(topic, findings);
    }
    findings.apply_accepted(image, &mirror.name);
}

/// Returns the mirror's definition and its topics' states. When any of them changes, the next sync pass starts at once.
fn states(image: &Image, name: &str) -> (Option<Mirror>, Vec<(TopicId, MirrorState)>) {
    let topics = image.topics_of_mirror(name).map(|topic| (topic.id, topic.state));
    (image.mirror(name).cloned(), topics.collect())
}

/// The context of one sync pass, which compares the two clusters and copies everything except records.
struct Pass<'a> {
    shared: &'a Arc<Shared>,
    mirror: &'a Mirror,
    config: &'a Config,
    source: &'a AdminClient,
    local: &'a AdminClient,
}

impl Pass<'_> {
    /// Returns the local cluster's newest metadata image.
    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.shared.node.view().image)
    }

    /// Whether the topic is still being copied. If not, its group offsets must not be overwritten, because after a
    /// forced stop they belong to this cluster's consumers.
    fn is_copying(&self, topic: &str) -> bool {
        self.image().mirror_topic(topic).is_some_and(|it| it.state.is_copying())
    }

    fn now_ms(&self) -> u64 {
        self.shared.host.elapsed_ms()
    }

    /// Copies the configs of these topics and of groups, the ACLs and the quotas, and reports the source's SCRAM users
    /// that are missing locally.
    async fn copy_settings(&self, topics: &[MirrorTopic], findings: &mut Findings) {
        configs::copy(self, topics, findings).await;
        if self.mirror.state.is_copying() {
            security::copy(self, findings).await;
            group_configs::copy(self, findings).await;
            security::check_users(self, findings).await;
        }
    }
}

/// The state that a mirror's sync task keeps between passes. It can be rebuilt, so losing it only costs time.
#[derive(Default)]
struct Task {
    config: Option<(MirrorSettings, Config)>,
    /// The admin clients for the source and for our own cluster.
    clients: Option<(AdminClient, AdminClient)>,
    /// The brokers that the client for the source has met.
    brokers: KnownBrokers,
    stray_producers: StrayProducers,
    /// The jobs of the topics that are being copied, and of those that have stopped.
    jobs: jobs::Jobs,
    stray_jobs: jobs::Jobs,
    used: unused::Used,
    stopping: Stopping,
    recoveries: recovery::Recoveries,
    /// The topic name conflicts from the last read of the source, so that a failover can report them.
    conflicts: topics::Conflicts,
    /// The findings from the last copy of configs, ACLs and quotas, kept because a pass may skip that step.
    /// `settings_ms` is when the step last ran.
    settings_findings: Findings,
    settings_ms: Option<u64>,
    logged: BTreeSet<(&'static str, String)>,
}

impl Task {
    async fn pass(&mut self, shared: &Arc<Shared>, mirror: &Mirror) -> Findings {
        if let Some(findings) = drill::held(&shared.node.view().image, mirror) {
            return findings;
        }
        let mut findings = Findings::default();
        let has_stopped = mirror.state == MirrorState::Stopped;
        if has_stopped {
            // A reverse mirror may start this one again.
            (self.stopping, self.jobs) = (Stopping::default(), jobs::Jobs::default());
            let view = shared.node.view();
            if !view.image.topics_of_mirror(&mirror.name).any(ends::is_watched) {
                return findings;
            }
        }
        if let Err(problem) = self.try_pass(shared, mirror, &mut findings).await {
            self.stopping.cutover.forget_fences();
            // Do not report an unreadable source once the mirror has stopped, because the source is then expected to
            // shut down.
            if !has_stopped {
                findings.block(
                    finding::SOURCE,
                    "",
                    format!("The source cannot be read: {problem}"),
                );
                let view = shared.node.view();
                self.conflicts.retain(|name, _| view.image.topic_named(name).is_some());
                for (name, text) in &self.conflicts {
                    findings.block(finding::CONFLICT, name, text.clone());
                }
            }
        }
        findings
    }

    async fn try_pass(
        &mut self,
        shared: &Arc<Shared>,
        mirror: &Mirror,
        findings: &mut Findings,
    ) -> Result<(), String> {
        let config = match self.config.take() {
            Some((settings, config)) if settings == mirror.settings => config,
            _ => {
                self.clients = None;
                Config::parse(&mirror.settings)?
            }
        };
        self.config = Some((mirror.settings.clone(), config.clone()));
        let had_clients = self.clients.is_some();
        let mut clients = self.checked_clients(shared, mirror).await;
        // A broker may have moved. New clients begin at `bootstrap.servers`, and know no old address.
        if clients.is_err() && had_clients && self.clients.is_none() {
            clients = self.checked_clients(shared, mirror).await;
        }
        let (source, local) = clients?;
        let listing = topics::list(&source).await.map_err(|error| error.to_string())?;
        let pass = Pass { shared, mirror, config: &config, source: &source, local: &local };
        self.copy(&pass, &listing, findings).await;
        Ok(())
    }

    /// The clients for the source and for our own cluster, once the first has reached the expected cluster.
    async fn checked_clients(
        &mut self,
        shared: &Shared,
        mirror: &Mirror,
    ) -> Result<(AdminClient, AdminClient), String> {
        let (source, local) = match self.clients.take() {
            Some(clients) => clients,
            None => {
                self.brokers = KnownBrokers::default();
                (connect(shared, &mirror.settings)?, connect_locally(shared)?)
            }
        };
        let found = cluster_id(&source).await;
        // Keep the clients if the source is the expected cluster or is unreachable. Otherwise the caller builds new
        // ones at once, which rereads the secrets.
        if found
            .as_ref()
            .map_or_else(AdminError::is_unreachable, |id| *id == mirror.source_cluster_id)
        {
            self.clients = Some((source.clone(), local.clone()));
        }
        let found = found.map_err(|error| error.to_string())?;
        if found != mirror.source_cluster_id {
            let expected = &mirror.source_cluster_id;
            return Err(format!("its address leads to cluster {found}, not to {expected}"));
        }
        self.brokers.check(source.client()).await.inspect_err(|_| self.clients = None)?;
        Ok((source, local))
    }

    async fn copy(&mut self, pass: &Pass<'_>, listing: &Listing, findings: &mut Findings) {
        self.recoveries.advance(pass, findings);
        let has_replaced = unused::replace(pass, listing, &mut self.used, findings).await;
        let has_added = topics::add(pass, listing, &mut self.conflicts, findings).await;
        let has_all_topics = has_replaced && has_added;
        let image = pass.image();
        let copying = topics::copying(&image, &pass.mirror.name, listing);
        let is_stopping = stopping::is_in_progress(&image, pass.mirror);

        let age_ms = self.settings_ms.map(|at_ms| pass.now_ms().saturating_sub(at_ms));
        if !is_stopping || age_ms.is_none_or(|age_ms| age_ms >= SETTINGS_INTERVAL_MS) {
            self.settings_findings = Findings::default();
            pass.copy_settings(&copying, &mut self.settings_findings).await;
            if pass.mirror.state != MirrorState::Stopped {
                visibility::check(pass, Some(listing), &mut self.settings_findings).await;
            }
            self.stray_producers.check(pass, listing, &mut self.settings_findings).await;
            groups::watch_stopped(pass, &mut self.settings_findings).await;
            self.stray_jobs.check_stopped(pass, listing, &mut self.settings_findings).await;
            self.settings_ms = Some(pass.now_ms());
        }
        findings.extend(&self.settings_findings);

        let stopping = StoppingTopics::of(&image, &pass.mirror.name);
        self.stopping.fence(pass, &stopping, findings).await;
        let positions = Positions::read(pass, &copying, listing, findings).await;
        self.stopping.cutover.handle_ends(&copying, &positions.source, pass.now_ms());
        for name in self.stopping.cutover.written_topics(pass.config.quiet_ms) {
            let text = format!("A producer still writes to topic '{name}' at the source.");
            findings.block(finding::ACTIVE_PRODUCER, name, text);
        }
        let empty_groups = offsets::copy(pass, &copying, &positions.local, false, findings).await;
        self.jobs.check_copies(pass, listing, empty_groups, findings).await;
        // If the cut-over began during this pass, the pass would take that of the whole mirror for one of single topics.
        if is_stopping && image.mirror(&pass.mirror.name) == Some(pass.mirror) {
            self.stopping.advance(pass, &stopping, &positions, has_all_topics, findings).await;
        }
    }
}

async fn cluster_id(source: &AdminClient) -> Result<String, AdminError> {
    let cluster = source.describe_cluster(DescribeCluster::default()).await?;
    Ok(cluster.cluster_id.unwrap_or_default())
}

/// Splits a call's outcomes into the successful values and the first error.
fn split_outcomes<K: Ord, V>(outcomes: Outcomes<K, V>) -> (BTreeMap<K, V>, Option<AdminError>) {
    let (mut values, mut first) = (BTreeMap::new(), None);
    for (key, outcome) in outcomes {
        match outcome {
            Ok(value) => {
                values.insert(key, value);
            }
            Err(error) => first = first.or(Some(error)),
        }
    }
    (values, first)
}
