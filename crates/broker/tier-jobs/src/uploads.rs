//! Runs the uploaders of the partitions that this broker leads, and gives their results to the node.

use super::health::Comparison;
use super::local_log::{NodeLog, with_low_priority};
use super::pool::Pool;
use super::schedule::{Outcome, ProblemChange, QueuedSteps, RunningStep, Schedule, StepKind};
use super::{Tier, stopping};
use headwater_metadata::extension::TierChange;
use headwater_metadata::image::Image;
use headwater_metadata::limits::ITEMS_PER_COMMAND_MAX;
use headwater_node::{Outbox, Throttle, TierLeadership};
use headwater_tier::{
    Access, Error, ErrorKind, LocalLog, LogMessage, Manifest, Metadata, RemoteLocation, Standing,
    Step, Uploader,
};
use headwater_types::{BrokerId, Offset, TopicId, TopicPartition, Uuid};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The number of threads for steps that upload nothing: taking ownership of manifests and advancing start offsets.
const QUICK_THREADS: usize = 8;

#[derive(Default)]
pub(super) struct Uploads {
    /// Decides when each partition's uploader runs. Lock order: the node takes this lock while it holds a partition's
    /// lock.
    schedule: Mutex<Schedule>,
    quick: Pool,
    copiers: Pool,
    throttle: Mutex<Throttle>,
    /// The partitions that have uploaded segments, but are not yet marked as uploaded in the cluster metadata.
    unreported: Mutex<BTreeSet<(TopicId, Uuid, i32)>>,
    reports: Pool,
}

impl Tier {
    /// Runs `call` on the locked upload schedule, then submits the uploader steps that it queued to the thread pools.
    pub(super) fn schedule<T>(&self, call: impl FnOnce(&mut Schedule, &mut QueuedSteps) -> T) -> T {
        let mut out = QueuedSteps::new();
        let result = call(&mut self.uploads.schedule.lock(), &mut out);
        for (key, kind) in out {
            let (pool, threads_max) = match kind {
                StepKind::Quick => (&self.uploads.quick, QUICK_THREADS),
                StepKind::Upload => (&self.uploads.copiers, self.settings().remote_copier_threads),
            };
            self.run(pool, threads_max, move |tier| tier.run_step(key, kind));
        }
        result
    }

    /// The error of the partition's last step, or a missing or damaged object that a read has found.
    pub(super) fn problem_of(&self, partition: TopicPartition) -> Option<String> {
        self.uploads.schedule.lock().problem_of(partition).map(Error::to_string)
    }

    pub(super) fn is_behind(&self, partition: TopicPartition) -> bool {
        let schedule = self.uploads.schedule.lock();
        schedule.problem_of(partition).is_some_and(|error| error.kind == ErrorKind::Outdated)
    }

    pub(super) fn has_log_behind(&self) -> bool {
        self.uploads.schedule.lock().has_log_behind()
    }

    /// The worst result of comparing the logs that this broker leads in `image` with their manifests.
    pub(super) fn comparison(&self, image: &Image, me: BrokerId) -> Comparison {
        let (leads, schedule) = (leads_of(image, me), self.uploads.schedule.lock());
        let each = leads.iter().map(|(key, lead)| schedule.comparison(*key, lead));
        each.max().unwrap_or(Comparison::Done)
    }

    /// Tells the upload schedule which tiered partitions this broker leads. If `image` is `None`, it leads none.
    pub(super) fn update_leaderships(&self, image: Option<&Image>, me: BrokerId) {
        let leads = image.map(|image| leads_of(image, me)).unwrap_or_default();
        self.schedule(|schedule, out| schedule.set_leaderships(leads, out));
    }

    pub(super) fn tick_uploads(&self) {
        self.schedule(|schedule, out| schedule.tick(self.now_ms(), out));
        if self.uploads.reports.is_idle() && !self.uploads.unreported.lock().is_empty() {
            self.run(&self.uploads.reports, 1, |tier| {
                // Report these uploads to the controller. A failure needs no retry here, because each uploader's next
                // step adds its partition to `unreported` again.
                let all = Vec::from_iter(std::mem::take(&mut *tier.uploads.unreported.lock()));
                for some in all.chunks(ITEMS_PER_COMMAND_MAX) {
                    tier.record(TierChange::Uploaded(some.to_vec()));
                }
            });
        }
    }

    fn run_step(&self, key: TopicPartition, lane: StepKind) {
        let Some(mut running) = self.schedule(|schedule, _| schedule.begin(key, lane)) else {
            return;
        };
        let (pending, access) = (self.pending_bytes(&running), self.bucket.access());
        let stepped = pending.zip(access).map(|(bytes, access)| {
            let step = self.step(&mut running, access, bytes > 0)?;
            self.apply(&running, access, &step)
        });
        let outcome = stepped.unwrap_or(Ok(Outcome::NotReady)).unwrap_or_else(|error| {
            self.count_error("upload", &error);
            Outcome::Failed(error)
        });
        let (name, settings) = (Arc::clone(&running.lead.location.topic), self.settings());
        let change = self.schedule(|schedule, out| {
            schedule.end(running, outcome, self.now_ms(), &settings, out)
        });
        if access == Some(Access::Read) {
            // The broker may be waiting for this comparison.
            self.tick_soon();
        }
        let (topic, partition) = (&*name, key.partition.0);
        // A store outage affects all partitions. So `Unavailable` errors are rate-limited, and their end is logged by
        // the store's health check instead of here.
        match change {
            Some(ProblemChange::Began(error))
                if error.kind != ErrorKind::Unavailable || self.should_log("failed uploads") =>
            {
                tracing::error!(topic, partition, %error, "a partition's tiering has stalled");
            }
            Some(ProblemChange::Ended(kind)) if kind != ErrorKind::Unavailable => {
                tracing::info!(topic, partition, "a partition's tiering goes on");
            }
            _ => {}
        }
    }

    /// Opens the log, and rolls it if that is due. Returns the bytes that await upload, or `None` if the log is not
    /// ready.
    fn pending_bytes(&self, running: &RunningStep) -> Option<u64> {
        self.with_node(|shared| {
            let (view, mut out) = (shared.node.view(), Outbox::new());
            let partition = view.partitions.get(&running.key)?;
            let lead = partition.tier_leadership(self.runtime.now(), &mut out);
            if !out.is_empty() {
                shared.node.end_round(&mut out);
                shared.deliver(&mut out);
            }
            let lead = lead.filter(|lead| *lead == running.lead)?;
            let age_max_ms = view.settings.remote_upload_interval_max_ms;
            partition.roll_for_upload(&lead, age_max_ms, self.runtime.now());
            Some(partition.tier_status()?.pending_bytes)
        })?
    }

    fn step(
        &self,
        running: &mut RunningStep,
        access: Access,
        has_pending: bool,
    ) -> Result<Step, Error> {
        let (store, key, lead) = (self.guarded_store()?, running.key, &running.lead);
        let uploader = running.uploader.get_or_insert_with(|| {
            Uploader::new(lead.location.clone(), self.cluster_id().to_owned(), lead.leader_epoch)
        });
        // Abort this step when its leader epoch ends, so that it does not delay the new epoch's first step.
        let check = || match self.uploads.schedule.lock().leads(key, lead) {
            true => Ok(()),
            false => Err(Error::new(ErrorKind::Fenced, "The leader epoch has ended.")),
        };
        let mut pace = |bytes: usize| {
            self.wait_for_quota(
                &self.uploads.throttle,
                |it| it.remote_copy_bytes_per_second,
                bytes,
                check,
            )
        };
        let now = self.runtime.now();
        let mut step =
            |log: &dyn LocalLog| uploader.step(&store, log, access, now.wall_ms, &mut pace);
        let log =
            NodeLog { tier: self, key, lead, now, may_upload: running.kind == StepKind::Upload };
        if log.may_upload && has_pending && self.runtime.has_threads() {
            with_low_priority(&log, step)
        } else {
            step(&log)
        }
    }

    /// Gives a step's result to the partition and to the cluster's metadata.
    fn apply(&self, running: &RunningStep, access: Access, step: &Step) -> Result<Outcome, Error> {
        let (key, lead) = (running.key, &running.lead);
        self.apply_standing(key, lead, step)?;
        self.publish(running, step);
        if let Standing::Behind(reason) = &step.standing {
            let error = Error::new(ErrorKind::Outdated, reason);
            if access == Access::Outdated {
                return Ok(Outcome::Outdated(error));
            }
            // A replaced leader is behind too, but that is no problem. It fails to apply the step again.
            if !self.is_behind(key) {
                self.catch_up()?;
                self.apply_standing(key, lead, step)?;
            }
            return Ok(Outcome::Behind(error));
        }
        let is_recorded = step.start_to_record.is_some_and(|start| {
            let (tier_id, epoch) = (lead.location.tier_id, lead.leader_epoch);
            self.record(TierChange::MoveStart { partition: key, tier_id, start, epoch })
        });
        if let Some(start) = step.start_to_record.filter(|_| is_recorded) {
            let (topic, partition) = (&*lead.location.topic, key.partition.0);
            tracing::info!(
                topic,
                partition,
                "The start moves to {start}, although the store refuses writes."
            );
        }
        Ok(Outcome::Done {
            has_more: step.has_more || is_recorded,
            has_uploaded: step.uploaded_bytes > 0,
        })
    }

    fn apply_standing(
        &self,
        key: TopicPartition,
        lead: &TierLeadership,
        step: &Step,
    ) -> Result<(), Error> {
        let applied = self.with_node(|shared| {
            let (view, mut out) = (shared.node.view(), Outbox::new());
            let (now, end) = (self.runtime.now(), step.manifest.end());
            let applied = view.partitions.get(&key)?.apply_tier_standing(
                lead,
                &step.standing,
                end,
                now,
                &mut out,
            );
            shared.node.end_round(&mut out);
            shared.deliver(&mut out);
            Some(applied)
        });
        applied.flatten().unwrap_or_else(|| Err(stopping()))
    }

    fn publish(&self, running: &RunningStep, step: &Step) {
        let (key, location) = (running.key, &running.lead.location);
        let (topic, partition) = (&*location.topic, key.partition.0);
        for note in &step.messages {
            match note {
                LogMessage::Deletion(text) => tracing::info!(topic, partition, "{text}"),
                LogMessage::Loss(text) => tracing::warn!(topic, partition, "{text}"),
            }
        }
        self.counters.uploaded_bytes.fetch_add(step.uploaded_bytes, Relaxed);
        self.publish_manifest(key, &running.lead, &step.manifest, step.local_start);
    }

    pub(super) fn publish_manifest(
        &self,
        key: TopicPartition,
        lead: &TierLeadership,
        manifest: &Arc<Manifest>,
        local_start: Offset,
    ) {
        self.schedule(|schedule, _| schedule.record_manifest(key, manifest));
        self.with_node(|shared| {
            let (view, mut out) = (shared.node.view(), Outbox::new());
            if let Some(partition) = view.partitions.get(&key) {
                let now = self.runtime.now();
                partition.apply_tier_step(lead, Arc::clone(manifest), local_start, now, &mut out);
            }
            shared.node.end_round(&mut out);
            shared.deliver(&mut out);
            let topic = view.image.tier_topic(key.topic);
            if !manifest.segments.is_empty()
                && topic.is_some_and(|topic| !topic.uploaded.contains(&key.partition.0))
            {
                let entry = (key.topic, lead.location.tier_id, key.partition.0);
                self.uploads.unreported.lock().insert(entry);
            }
        });
    }
}

fn leads_of(image: &Image, me: BrokerId) -> BTreeMap<TopicPartition, TierLeadership> {
    let mut leads = BTreeMap::new();
    for tier in image.tier_topics() {
        let Some(topic) = image.topic(tier.topic_id) else { continue };
        for (partition, one) in topic.partitions().filter(|(_, one)| one.leader == Some(me)) {
            let location =
                RemoteLocation { topic: Arc::clone(&topic.name), tier_id: tier.tier_id, partition };
            let lead = TierLeadership { location, leader_epoch: one.leader_epoch };
            leads.insert(TopicPartition { topic: topic.id, partition }, lead);
        }
    }
    leads
}
