//! The IncrementalAlterConfigs admin operation, which changes individual configs of a resource.

use super::{ConfigResource, ConfigResourceKind, text};
use crate::core::operation::{Answers, Operation, controller_advice, key_result};
use crate::core::{Advice, Destination, Refusal, Subject};
use headwater_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use std::collections::BTreeMap;

/// An operation on one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    /// Sets the config to this value.
    Set(String),
    /// Removes the override, so that the inherited value applies.
    Delete,
    /// Appends these items to a list config, skipping those that are already in the list.
    Append(String),
    /// Removes these items from a list config.
    Subtract(String),
}

impl ConfigOperation {
    fn code(&self) -> i8 {
        match self {
            Self::Set(_) => 0,
            Self::Delete => 1,
            Self::Append(_) => 2,
            Self::Subtract(_) => 3,
        }
    }

    fn value(&self) -> Option<&str> {
        match self {
            Self::Set(value) | Self::Append(value) | Self::Subtract(value) => Some(value),
            Self::Delete => None,
        }
    }
}

/// A change to one config of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The config's name.
    pub name: String,
    /// The operation to apply.
    pub operation: ConfigOperation,
}

/// Changes the given configs of resources, and leaves the others unchanged.
#[derive(Clone, Debug, Default)]
pub struct AlterConfigs {
    /// The changes for each resource. Either all of a resource's changes apply, or none.
    pub resources: BTreeMap<ConfigResource, Vec<ConfigChange>>,
    /// If true, the broker only validates the changes and does not apply them.
    pub validate_only: bool,
}

impl Operation for AlterConfigs {
    type Key = ConfigResource;
    type Value = ();
    type Request = IncrementalAlterConfigsRequest;

    fn keys(&self) -> Vec<ConfigResource> {
        self.resources.keys().cloned().collect()
    }

    fn subject(&self, key: &ConfigResource) -> Subject {
        key.subject()
    }

    fn destination(&self, key: &ConfigResource) -> Destination {
        key.own_broker_or(Destination::Controller)
    }

    fn request(
        &self,
        keys: &[ConfigResource],
        _version: i16,
    ) -> Result<IncrementalAlterConfigsRequest, &'static str> {
        let alterable = |change: &ConfigChange| AlterableConfig {
            name: text(&change.name),
            config_operation: change.operation.code(),
            value: change.operation.value().map(text),
            ..Default::default()
        };
        let resources = keys
            .iter()
            .filter_map(|key| self.resources.get_key_value(key))
            .map(|(resource, changes)| AlterConfigsResource {
                resource_type: resource.kind.code(),
                resource_name: text(&resource.name),
                configs: changes.iter().map(alterable).collect(),
                ..Default::default()
            })
            .collect();
        Ok(IncrementalAlterConfigsRequest {
            resources,
            validate_only: self.validate_only,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[ConfigResource],
        response: IncrementalAlterConfigsResponse,
        _version: i16,
    ) -> Answers<Self> {
        response
            .responses
            .into_iter()
            .filter_map(|result| {
                let kind = ConfigResourceKind::from_code(result.resource_type)?;
                let key = ConfigResource { kind, name: result.resource_name.to_string() };
                Some(key_result(self, key, result.error_code, result.error_message.as_deref(), ()))
            })
            .collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
