//! The controller's decisions: each command is validated against the image and turned into records.
//!
//! Every record is applied as it is emitted, so a handler sees its own earlier changes, and the second topic of a
//! request sees the first. A decision is atomic, and its only outputs are its records and its reply.

mod admission;
#[cfg(test)]
mod admission_tests;
mod adopt;
#[cfg(test)]
mod balancer_tests;
mod brokers;
mod capacity;
mod configs;
mod dispatch;
mod elections;
mod emptied;
mod extensions;
#[cfg(test)]
mod feature_tests;
mod features;
mod log_dirs;
mod partitions;
mod placement;
mod producer_ids;
#[cfg(test)]
mod properties;
mod raise;
#[cfg(test)]
mod raise_tests;
mod reassignments;
#[cfg(test)]
mod replica_tests;
#[cfg(test)]
pub(crate) mod tests;
mod topic_changes;
mod topics;
mod transition;

pub use capacity::{capacity_features, replica_limit, replica_room_feature};
pub use dispatch::{Decision, decide};
pub use extensions::check_new_acl;
pub use features::check_nodes_support;
pub use placement::{Placer, is_cordoned};
pub use raise::{RaiseStatus, RaiseWait};
pub use topics::{check_assignment, check_topic_name};

use crate::command::{CommandError, CommandReply, InitializeCluster};
use crate::config::Value;
use crate::extension::{Record, ScramChange};
use crate::image::{ConfigResource, Configs, FeatureRange, Image, ImageBuilder};
use crate::record::{ClusterRecord, FeatureLevelRecord, Kind, MetadataRecord};
use crate::{limits, version};
use headwater_types::{BrokerId, ErrorCode, Uuid};
use std::sync::Arc;

/// The inputs of a decision other than the image and the command.
pub struct DecideContext<'a> {
    /// The wall clock in milliseconds.
    pub now_ms: i64,
    /// The source of new UUIDs. Each call returns 16 random bytes.
    pub ids: &'a mut dyn FnMut() -> [u8; 16],
    /// The cluster's static rules.
    pub policy: &'a Policy,
    /// The id of the deciding controller, for error messages.
    pub controller: BrokerId,
}

impl<'a> DecideContext<'a> {
    /// Creates a context.
    pub fn new(now_ms: i64, ids: &'a mut dyn FnMut() -> [u8; 16], policy: &'a Policy) -> Self {
        Self { now_ms, ids, policy, controller: BrokerId(0) }
    }

    /// An id that no topic of the image has.
    fn topic_id(&mut self, image: &Image) -> Uuid {
        loop {
            let id = Uuid::from_random((self.ids)());
            // Skip ids with 120 leading zero bits, because Kafka reserves them.
            if id.0.iter().take(15).any(|&byte| byte != 0) && image.topic(id).is_none() {
                return id;
            }
        }
    }
}

/// The static rules of a cluster, from the controller's own configuration.
#[derive(Clone)]
pub struct Policy {
    /// `num.partitions`: the partition count used when CreateTopics passes -1.
    pub num_partitions: i32,
    /// `default.replication.factor`, if it is set. Otherwise a topic gets as many replicas as there are registered
    /// brokers, at most 3. Fenced brokers count, because they are expected to return.
    pub default_replication_factor: Option<i16>,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// The validation rules for configs: `config::TableRules`, except in tests.
    pub configs: Arc<dyn ConfigRules>,
    /// The feature levels that this version supports. A feature whose range starts at 0 can be disabled.
    pub features: Vec<(Arc<str>, FeatureRange)>,
    /// Whether the controller raises `headwater.version` by itself. An offline tool does not, because it lacks the
    /// node's settings.
    pub raises_version: bool,
}

impl Policy {
    /// A policy for tests, with Kafka's defaults and no config validation.
    pub fn free() -> Self {
        Self {
            num_partitions: 1,
            default_replication_factor: None,
            delete_topic_enable: true,
            configs: Arc::new(AnythingGoes),
            features: Vec::new(),
            raises_version: false,
        }
    }
}

/// The validation rules for configs, implemented with the table of configs.
pub trait ConfigRules: Send + Sync {
    /// Validates the complete new `configs` of a resource. `existing` are its current ones.
    ///
    /// # Errors
    ///
    /// The first invalid config, with Kafka's error code and message.
    fn validate(
        &self,
        resource: &ConfigResource,
        configs: &Configs,
        existing: &Configs,
    ) -> Result<(), CommandError>;

    /// Whether a config is a list that can be appended to and subtracted from.
    fn is_list(&self, resource: &ConfigResource, name: &str) -> bool;

    /// A config's default, as text.
    fn default_value(&self, resource: &ConfigResource, name: &str) -> Option<String>;

    /// The value of a broker config in this node's startup settings, or `None` if it was not set there.
    fn set_at_start(&self, _name: &str) -> Option<String> {
        None
    }

    /// The value that a topic config inherits from the cluster's dynamic defaults and this node's settings.
    fn inherited(&self, _cluster_default: &Configs, _name: &str) -> Option<Value> {
        None
    }

    /// The SCRAM users that a new cluster begins with.
    fn first_users(&self) -> &[ScramChange] {
        &[]
    }

    /// Whether a new cluster begins with the balancer on.
    fn balances_by_default(&self) -> bool {
        false
    }
}

impl<R: ConfigRules + ?Sized> ConfigRules for &R {
    fn validate(
        &self,
        resource: &ConfigResource,
        configs: &Configs,
        existing: &Configs,
    ) -> Result<(), CommandError> {
        (**self).validate(resource, configs, existing)
    }

    fn is_list(&self, resource: &ConfigResource, name: &str) -> bool {
        (**self).is_list(resource, name)
    }

    fn default_value(&self, resource: &ConfigResource, name: &str) -> Option<String> {
        (**self).default_value(resource, name)
    }

    fn set_at_start(&self, name: &str) -> Option<String> {
        (**self).set_at_start(name)
    }

    fn inherited(&self, cluster_default: &Configs, name: &str) -> Option<Value> {
        (**self).inherited(cluster_default, name)
    }

    fn first_users(&self) -> &[ScramChange] {
        (**self).first_users()
    }

    fn balances_by_default(&self) -> bool {
        (**self).balances_by_default()
    }
}

/// Config rules that accept every change and treat every config as list-valued.
#[derive(Clone, Copy, Debug)]
pub struct AnythingGoes;

impl ConfigRules for AnythingGoes {
    fn validate(&self, _: &ConfigResource, _: &Configs, _: &Configs) -> Result<(), CommandError> {
        Ok(())
    }

    fn is_list(&self, _: &ConfigResource, _: &str) -> bool {
        true
    }

    fn default_value(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }
}

/// Collects a decision's records, and applies each to the working image immediately.
struct Emitter {
    base: Image,
    image: ImageBuilder,
    records: Vec<MetadataRecord>,
    records_max: usize,
    /// The image that a command with `validate_only` would have produced.
    discarded: Option<Image>,
}

impl Emitter {
    fn new(image: &Image) -> Self {
        Self {
            base: image.clone(),
            image: ImageBuilder::new(image),
            records: Vec::new(),
            records_max: limits::RECORDS_PER_COMMAND_MAX,
            discarded: None,
        }
    }

    fn image(&self) -> &Image {
        self.image.image()
    }

    /// Applies a record to the working image, and collects it to be appended to the metadata log.
    ///
    /// # Errors
    ///
    /// The command would emit too many records, or a record cannot be applied (a bug in this module). Both reject the
    /// whole command.
    fn emit(&mut self, kind: Kind) -> Result<(), CommandError> {
        if self.remaining_capacity() == 0 {
            return Err(too_large());
        }
        let record = MetadataRecord::from(kind);
        self.image
            .apply(&record)
            .map_err(|error| CommandError::new(ErrorCode::UnknownServerError, error.to_string()))?;
        self.records.push(record);
        Ok(())
    }

    /// How many records may still be emitted.
    fn remaining_capacity(&self) -> usize {
        self.records_max.saturating_sub(self.records.len())
    }

    /// Removes the limit on how many metadata records this command may emit. Only the cluster's size then bounds them.
    fn lift_limit(&mut self) {
        self.records_max = usize::MAX;
    }

    /// Emits records outside the limit per command, so that a request that fits in Apache Kafka also fits here.
    fn uncounted(
        &mut self,
        emit: impl FnOnce(&mut Self) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let capacity = self.remaining_capacity();
        self.lift_limit();
        emit(self)?;
        self.records_max = self.records.len().saturating_add(capacity);
        Ok(())
    }

    /// Discards all records, for a command with `validate_only`.
    fn discard(&mut self) {
        self.discarded = Some(self.image().clone());
        self.image = ImageBuilder::new(&self.base);
        self.records.clear();
    }
}

/// Kafka's error for an operation that exceeds the record limit.
fn too_large() -> CommandError {
    CommandError::new(
        ErrorCode::PolicyViolation,
        "Unable to perform excessively large batch operation.",
    )
}

/// Rejects a command with too many items.
fn check_item_count(count: usize) -> Result<(), CommandError> {
    if count > limits::ITEMS_PER_COMMAND_MAX { Err(too_large()) } else { Ok(()) }
}

fn initialize_cluster(
    out: &mut Emitter,
    command: &InitializeCluster,
    policy: &Policy,
) -> Result<CommandReply, CommandError> {
    if let Some(known) = out.image().cluster_id() {
        return Ok(CommandReply::ClusterInitialized { cluster_id: known.to_string() });
    }
    let cluster_id = command.cluster_id.clone();
    out.emit(Kind::Cluster(ClusterRecord { cluster_id: cluster_id.clone() }))?;
    for (name, level) in &command.features {
        let is_held = name == version::FEATURE && raise::is_held(out.image(), policy);
        let level = if is_held { version::FIRST } else { *level };
        let record = FeatureLevelRecord { name: name.clone(), level: level.into() };
        out.emit(Kind::FeatureLevel(record))?;
    }
    if policy.configs.balances_by_default() {
        out.emit(Image::balancer_default_record())?;
    }
    out.lift_limit();
    for user in policy.configs.first_users() {
        extensions::emit(out, &Record::Scram(user.clone()))?;
    }
    Ok(CommandReply::ClusterInitialized { cluster_id })
}
