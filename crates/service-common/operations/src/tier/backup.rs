//! The part of a restore that does not come from tiered topics: schemas, committed offsets and the other topics.
//!
//! Each step adds only what this cluster lacks, so it is safe to repeat. A complete restore marks the backup.

use super::offsets::{self, Group, Groups};
use super::schemas::{self, SchemaLog};
use super::tables::{self, Modes};
use super::{RestorePlan, request};
use crate::{Error, Status, iceberg};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{AdminClient, AdminError};
use headwater_protocol::extension::mirror::SAVED_PREFIX;
use headwater_protocol::extension::tier::{action, backup_tag};
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::wire::TaggedFields;
use headwater_tier::{BackupIndex, Entry, SavedTopic};
use headwater_types::{BrokerId, ErrorCode, Uuid};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The parts that need their own permissions, as a warning names them.
const SCHEMAS: &str = "the schemas";
const OFFSETS: &str = "committed offsets";
const TABLES: &str = "the modes of Iceberg tables";
const POSITIONS: &str = "the positions of Iceberg tables";
const EMPTY_TOPICS: &str = "topics without records in the store";

/// The schemas, offsets and empty topics of a [`RestorePlan`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct BackupPlan {
    /// The topics of the lost cluster's schema registries.
    pub registries: Vec<RegistryPlan>,
    /// The groups that get committed offsets.
    pub groups: Vec<String>,
    /// The groups that already have offsets here. They keep those, and get only the missing ones.
    pub kept_groups: Vec<String>,
    /// The time at which the lost cluster last saved changed offsets, in milliseconds since 1970.
    pub offsets_saved_ms: Option<i64>,
    /// It looked for changed offsets so often, while it could write to the store.
    pub offsets_interval_ms: Option<u64>,
    /// The topics that have no records in the store. They are created empty, with their settings and a new id.
    pub empty_topics: Vec<String>,
    /// The things that the store lacks, or that the caller may not restore.
    pub warnings: Vec<String>,
    /// The reasons why something in the store cannot be restored. See [`RestorePlan::accept_problems`].
    pub problems: Vec<String>,
    #[serde(skip)]
    saved: Saved,
}

/// The schemas of one registry.
#[derive(Clone, Debug, Serialize)]
pub struct RegistryPlan {
    /// The registry's topic.
    pub topic: String,
    /// The saved versions of all subjects.
    pub versions: usize,
    /// The first id of a new schema. The ids before it are reserved for schemas that the backup may lack.
    pub next_id: i32,
}

/// The content of the backups. A later one overrides an earlier one.
#[derive(Clone, Debug, Default)]
struct Saved {
    ids: Vec<Uuid>,
    /// By name.
    topics: BTreeMap<String, SavedTopic>,
    schemas: BTreeMap<String, SchemaLog>,
    groups: Groups,
    /// The names of the topics that get offsets, by their ids in the lost cluster.
    names: BTreeMap<String, String>,
    deferred_modes: Modes,
    /// Whether the plan leaves out offsets that the deferred modes may need.
    lacks_offsets: bool,
    /// Whether all backups are later states of this cluster, which `tier resume` has kept.
    is_resumed: bool,
    /// The tiered topics that have resumed. Their offsets are within the store's end already.
    resumed_topics: BTreeSet<String>,
    /// Whether the restore takes everything.
    is_whole: bool,
    brokers: usize,
}

impl BackupPlan {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.registries.is_empty()
            && self.groups.is_empty()
            && self.empty_topics.is_empty()
            && self.saved.deferred_modes.is_empty()
    }

    /// `is_whole` is false if the caller has named topics.
    pub(super) async fn read(
        admin: &AdminClient,
        plan: &RestorePlan,
        is_whole: bool,
        brokers: usize,
    ) -> Result<Self, Error> {
        let mut this = Self { saved: Saved { brokers, ..Saved::default() }, ..Self::default() };
        let has = |status: Status| plan.topics.iter().any(|it| it.status == status);
        let is_planned = has(Status::Planned);
        if !is_planned && (plan.needs_take_over || !has(Status::Done)) {
            return Ok(this);
        }
        let warns = is_planned && (is_whole || plan.needs_take_over);
        this.load(admin, plan.broker, warns, |_| true).await?;
        let done = plan.topics.iter().filter(|it| it.status == Status::Done);
        if this.saved.is_resumed {
            this.saved.resumed_topics = done.map(|it| it.name.clone()).collect();
        }
        this.saved.is_whole = is_whole && !has(Status::Failed) && !has(Status::Spared);
        for topic in
            plan.topics.iter().filter(|it| matches!(it.status, Status::Planned | Status::Done))
        {
            match &topic.topic_id {
                Some(id) => _ = this.saved.names.insert(id.clone(), topic.name.clone()),
                None if topic.status == Status::Done => {}
                None => this.warnings.push(format!(
                    "the store lacks the id of topic {}, so it gets a new one: its sinks and its table get all records \
                     again, unless you set their offsets",
                    topic.name
                )),
            }
        }
        let tiered = this.saved.topics.values().filter(|it| this.saved.names.contains_key(&it.id));
        this.saved.deferred_modes = tables::inherited(tiered, &this.saved.groups);
        let counts = partition_counts(admin).await?;
        let is_stored = |name: &str| plan.topics.iter().any(|it| it.name == name);
        for topic in this.saved.topics.values().filter(|it| is_whole && !is_stored(&it.name)) {
            if this.saved.schemas.contains_key(&topic.name) || topic.name.starts_with(SAVED_PREFIX)
            {
                continue;
            }
            // A topic with the same partitions may come from an earlier attempt.
            let count = counts.get(&topic.name).map(|it| i32::try_from(*it));
            if count.is_none_or(|count| count == Ok(topic.partitions)) {
                this.saved.names.insert(topic.id.clone(), topic.name.clone());
            }
            this.empty_topics.extend(count.is_none().then(|| topic.name.clone()));
        }
        let mut denied = Vec::new();
        warn_if_denied(this.plan_schemas(admin, &counts).await, SCHEMAS, &mut denied)?;
        let outcome = this.plan_offsets(admin).await;
        if outcome.is_err() {
            this.saved.groups.clear();
            this.saved.lacks_offsets = true;
        }
        warn_if_denied(outcome, OFFSETS, &mut denied)?;
        this.saved.is_whole &= denied.is_empty();
        this.warnings.extend(denied);
        Ok(this)
    }

    async fn load(
        &mut self,
        admin: &AdminClient,
        broker: BrokerId,
        warns: bool,
        is_wanted: fn(Option<&BackupIndex>) -> bool,
    ) -> Result<(), Error> {
        let listed = admin.tier(broker, request(action::LIST_BACKUPS, &[])).await?.topics;
        let mut indexes = Vec::new();
        for one in listed.iter().filter(|it| !it.is_in_use) {
            match BackupIndex::decode(one.tier_id, content(&one.unknown_tagged_fields)) {
                decoded if !is_wanted(decoded.as_ref().ok()) => {}
                Ok(index) => indexes.push((one.tier_id, index)),
                Err(error) => self.problems.push(error.message),
            }
        }
        indexes.sort_by_key(|(_, index)| index.saved_ms());
        for (id, index) in &indexes {
            match self.saved.load(admin, broker, *id, index).await? {
                Ok(()) => self.saved.ids.push(*id),
                Err(problem) => self.problems.push(problem),
            }
            if let Some(offsets) = &index.offsets {
                self.offsets_saved_ms = Some(offsets.saved_ms);
                self.offsets_interval_ms = Some(index.interval_ms);
            }
        }
        self.saved.is_resumed = indexes.iter().all(|(_, index)| index.is_kept);
        for log in self.saved.schemas.values_mut() {
            log.is_later_state = self.saved.is_resumed;
        }
        // A backup that was restored before is not read again.
        if warns && (listed.is_empty() || !indexes.is_empty()) {
            let lacks = [
                (
                    self.saved.schemas.is_empty(),
                    "the store has no schemas. If the lost cluster had a registry, import them under their ids, and \
                     run `headwater schema reserve-ids` before any client registers one",
                ),
                (
                    self.offsets_saved_ms.is_none(),
                    "the store has no committed offsets, so each group starts at its auto.offset.reset",
                ),
                (
                    self.saved.topics.is_empty(),
                    "the store does not list the topics that were not tiered",
                ),
            ];
            self.warnings.extend(lacks.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
        }
        Ok(())
    }

    async fn plan_schemas(
        &mut self,
        admin: &AdminClient,
        existing: &BTreeMap<String, usize>,
    ) -> Result<(), Error> {
        for (topic, saved) in &self.saved.schemas {
            let present = match existing.contains_key(topic) {
                true => SchemaLog::read(admin, topic).await?,
                false => SchemaLog::default(),
            };
            match saved.missing_in(&present, topic) {
                Ok(missing) if missing.is_empty() => {}
                Ok(_) => self.registries.push(RegistryPlan {
                    topic: topic.clone(),
                    versions: saved.versions(),
                    next_id: saved.reserved_id().saturating_add(1),
                }),
                Err(problem) => self.problems.push(problem),
            }
        }
        Ok(())
    }

    async fn plan_offsets(&mut self, admin: &AdminClient) -> Result<(), Error> {
        let Saved { groups, names, deferred_modes, lacks_offsets, .. } = &mut self.saved;
        offsets::retain_topics(groups, names, deferred_modes);
        self.kept_groups = offsets::retain_missing(admin, groups, names).await?;
        for name in offsets::active(admin, groups).await? {
            self.problems.push(format!(
                "group {name} has members, which would start without their offsets: stop them until the restore has ended"
            ));
            *lacks_offsets |= deferred_modes.keys().any(|it| iceberg::group_name(it) == name);
            groups.retain(|group, _| group.name != name);
        }
        self.groups = groups.keys().map(|Group { name, .. }| name.clone()).collect();
        Ok(())
    }

    /// It comes before the tiered topics, because their sinks need the schemas at once.
    pub(super) async fn restore_schemas(
        &self,
        admin: &AdminClient,
        factor: Option<i16>,
        denied: &mut Vec<String>,
    ) -> Result<(), Error> {
        for RegistryPlan { topic, .. } in &self.registries {
            let Some(saved) = self.saved.schemas.get(topic) else { continue };
            let mut new = self.saved.new_topic(topic, factor);
            new.configs.entry("cleanup.policy".to_owned()).or_insert_with(|| "compact".to_owned());
            // A caller who may write an existing topic need not be allowed to create it.
            let is_listed = admin.list_topics().await?.iter().any(|it| it.name == *topic);
            let created = match is_listed {
                true => Ok(()),
                false => create(admin, [(topic.clone(), new)].into()).await,
            };
            let outcome = match created {
                Ok(()) => schemas::restore(admin, topic, saved).await,
                failed => failed,
            };
            warn_if_denied(outcome, SCHEMAS, denied)?;
        }
        Ok(())
    }

    /// Whether the topic must be created without its Iceberg mode.
    pub(super) fn defers_mode(&self, topic: &str) -> bool {
        self.saved.deferred_modes.contains_key(topic)
    }

    /// It comes after the tiered topics.
    pub(super) async fn restore_rest(
        &self,
        admin: &AdminClient,
        broker: BrokerId,
        factor: Option<i16>,
        denied: &mut Vec<String>,
    ) -> Result<(), Error> {
        let Saved { ids, groups, names, deferred_modes, lacks_offsets, is_whole, .. } = &self.saved;
        let topics = self
            .empty_topics
            .iter()
            .map(|it| (it.clone(), self.saved.new_topic(it, factor)))
            .collect();
        // A topic that this cluster rejects must not cost the groups their offsets in the others.
        let created = warn_if_denied(create(admin, topics).await, EMPTY_TOPICS, denied);
        let committed =
            offsets::restore(admin, broker, groups, names, &self.saved.resumed_topics).await;
        if committed.is_ok() && !lacks_offsets {
            warn_if_denied(tables::enable(admin, deferred_modes).await, TABLES, denied)?;
        } else if !deferred_modes.is_empty() {
            denied.push(format!("{TABLES} are not restored, because they need the {OFFSETS}"));
        }
        created.and(warn_if_denied(committed, OFFSETS, denied))?;
        let restored = Vec::from_iter(names.values().cloned());
        let requested = tables::request_restored(admin, broker, &restored, &self.empty_topics);
        warn_if_denied(requested.await, POSITIONS, denied)?;
        if !is_whole || !self.problems.is_empty() || !denied.is_empty() {
            return Ok(());
        }
        for id in ids {
            let mark = TierRequest { tier_id: *id, ..request(action::MARK_RESTORED, &[]) };
            admin.tier(broker, mark).await?;
        }
        Ok(())
    }
}

/// Adds the schemas of the later states of this cluster. Returns whether there were any, and the reasons why some are
/// still missing.
pub(super) async fn restore_missing_schemas(
    admin: &AdminClient,
    broker: BrokerId,
    brokers: usize,
) -> Result<(bool, Vec<String>), Error> {
    let saved = Saved { brokers, ..Saved::default() };
    let (mut plan, mut denied) = (BackupPlan { saved, ..BackupPlan::default() }, Vec::new());
    plan.load(admin, broker, false, |index| index.is_some_and(|it| it.is_kept)).await?;
    let counts = partition_counts(admin).await?;
    warn_if_denied(plan.plan_schemas(admin, &counts).await, SCHEMAS, &mut denied)?;
    plan.restore_schemas(admin, None, &mut denied).await?;
    Ok((!plan.registries.is_empty(), [plan.problems, denied].concat()))
}

impl Saved {
    /// Adds a backup. A damaged or missing page is the inner error.
    async fn load(
        &mut self,
        admin: &AdminClient,
        broker: BrokerId,
        id: Uuid,
        index: &BackupIndex,
    ) -> Result<Result<(), String>, Error> {
        let mut registry = String::new();
        for page in Vec::from_iter(index.pages()) {
            let read = TierRequest { tier_id: id, ..request(action::READ_BACKUP, &[page.name()]) };
            let entries = match admin.tier(broker, read).await {
                Err(error) if error.error_code() == Some(ErrorCode::ResourceNotFound) => {
                    return Ok(Err(error.to_string()));
                }
                response => page.entries(id, content(&response?.unknown_tagged_fields)),
            };
            let entries = match entries {
                Ok(entries) => entries,
                Err(error) => return Ok(Err(error.message)),
            };
            for entry in entries {
                match entry {
                    Entry::Topic(topic) => _ = self.topics.insert(topic.name.clone(), topic),
                    Entry::Offset(offset) => offsets::add(&mut self.groups, offset),
                    Entry::Registry(name) => {
                        self.schemas.entry(name.clone()).or_default();
                        registry = name;
                    }
                    Entry::Record(record) => {
                        self.schemas.entry(registry.clone()).or_default().add(record);
                    }
                }
            }
        }
        Ok(Ok(()))
    }

    fn new_topic(&self, name: &str, factor: Option<i16>) -> NewTopic {
        let saved = self.topics.get(name);
        let brokers = i16::try_from(self.brokers).unwrap_or(i16::MAX);
        let mut configs = saved.map(|it| it.configs.clone()).unwrap_or_default();
        configs.retain(|name, _| !name.ends_with(".throttled.replicas"));
        NewTopic {
            partitions: Some(saved.map_or(1, |it| it.partitions)),
            replication_factor: factor.or(saved.map(|it| it.replication_factor.min(brokers))),
            configs,
            ..NewTopic::default()
        }
    }
}

/// A caller that may only describe and create the topics still gets the tiered ones, with a warning for each other part.
fn warn_if_denied(
    outcome: Result<(), Error>,
    part: &str,
    denied: &mut Vec<String>,
) -> Result<(), Error> {
    let Err(Error::Admin(error)) = &outcome else { return outcome };
    if !is_denial(error) {
        return outcome;
    }
    denied.push(format!(
        "{part} are not restored: {error}. Repeat the command as a user with that permission, before clients start"
    ));
    Ok(())
}

pub(super) fn is_denial(error: &AdminError) -> bool {
    use ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
    matches!(error.error_code(), Some(GroupAuthorizationFailed | TopicAuthorizationFailed))
}

async fn partition_counts(admin: &AdminClient) -> Result<BTreeMap<String, usize>, Error> {
    Ok(admin.list_topics().await?.into_iter().map(|it| (it.name, it.partitions)).collect())
}

fn content(fields: &TaggedFields) -> &[u8] {
    fields.get(backup_tag::CONTENT).map_or(&[], |bytes| bytes)
}

/// A topic that exists already is no error.
async fn create(admin: &AdminClient, topics: BTreeMap<String, NewTopic>) -> Result<(), Error> {
    let outcomes = admin.create_topics(CreateTopics { topics, ..CreateTopics::default() }).await;
    let mut errors = outcomes.into_values().filter_map(Result::err);
    let error = errors.find(|it| it.error_code() != Some(ErrorCode::TopicAlreadyExists));
    error.map_or(Ok(()), |error| Err(error.into()))
}
