//! Commands that set configs.

/// Replaces all configs of some resources (Kafka's older AlterConfigs).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The resources in request order, which the reply keeps. Every operation is treated as [`ConfigOp::Set`].
    pub resources: Vec<ResourceChanges>,
    /// If true, the changes are validated but not applied.
    pub validate_only: bool,
}

/// Changes individual configs of some resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncrementalAlterConfigs {
    /// The resources in request order, which the reply keeps.
    pub resources: Vec<ResourceChanges>,
    /// If true, the changes are validated but not applied.
    pub validate_only: bool,
}

/// The config changes for one resource, which are applied atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceChanges {
    /// The resource to change.
    pub resource: crate::image::ConfigResource,
    /// The config changes, in request order.
    pub changes: Vec<ConfigChange>,
}

/// A change of one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The config's name.
    pub name: String,
    /// The operation.
    pub op: ConfigOp,
    /// The value to set, append or subtract. Only [`ConfigOp::Delete`] allows `None`.
    pub value: Option<String>,
}

/// An operation on a config, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigOp {
    /// Sets the config to the given value.
    Set = 0,
    /// Removes the override, so that the config reverts to its default.
    Delete = 1,
    /// Appends values to a list config, skipping those that it already contains.
    Append = 2,
    /// Removes values from a list.
    Subtract = 3,
}

impl ConfigOp {
    /// Converts an IncrementalAlterConfigs operation code. Returns `None` for an unknown code.
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Set),
            1 => Some(Self::Delete),
            2 => Some(Self::Append),
            3 => Some(Self::Subtract),
            _ => None,
        }
    }

    /// The name used in Kafka's messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}
