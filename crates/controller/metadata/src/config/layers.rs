//! The layers of broker configs that a topic inherits from, and the lookup of values in them.
//!
//! In order of precedence: this broker's dynamic overrides, the cluster's dynamic defaults, the static config, the
//! table's default. Layers hold strings that were already validated against the table, so a value that does not parse
//! is treated as unset.

use super::secrets::Redacted;
use super::server::ServerConfig;
use super::table::ConfigTable;
use headwater_settings::config::{ConfigSpec, Value};
use std::fmt;

/// The overrides of one resource (a topic, a broker, the cluster's default, a group): name to text.
pub type Overrides = crate::image::Configs;

/// No overrides.
pub(super) static NONE: Overrides = Overrides::new();

/// All the config layers that a topic inherits from on one broker.
#[derive(Clone, Copy)]
pub struct Layers<'a> {
    /// The broker's static config.
    pub server: &'a ServerConfig,
    /// The dynamic defaults for all brokers. Kafka stores them on the broker resource with an empty name.
    pub cluster_default: &'a Overrides,
    /// The dynamic per-broker configs of this broker.
    pub broker: &'a Overrides,
}

impl<'a> fmt::Debug for Layers<'a> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Layers")
            .field("server", self.server)
            .field("cluster_default", &Redacted(self.cluster_default.clone()))
            .field("broker", &Redacted(self.broker.clone()))
            .finish()
    }
}

impl<'a> Layers<'a> {
    /// Creates layers that hold only the static config, without dynamic overrides.
    pub fn at_start(server: &'a ServerConfig) -> Layers<'a> {
        Layers { server, cluster_default: &NONE, broker: &NONE }
    }

    /// The effective text of one broker config, including its default. Synonyms (`log.retention.hours` for
    /// `log.retention.ms`) are ignored.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.set_text(name).or_else(|| ConfigTable::get().broker(name)?.default_text())
    }

    /// The effective text of one broker config, if it is set explicitly.
    pub fn set_text(&self, name: &str) -> Option<&'a str> {
        [self.broker, self.cluster_default, self.server.given()]
            .into_iter()
            .find_map(|layer| layer.get(name))
            .map(AsRef::as_ref)
    }

    /// The effective value of one broker config.
    pub fn value(&self, name: &str) -> Option<Value> {
        let spec = ConfigTable::get().broker(name)?;
        [self.broker, self.cluster_default, self.server.given()]
            .into_iter()
            .find_map(|layer| spec.parse(layer.get(name)?).ok())
            .or_else(|| default_value(spec))
    }

    /// The effective value of an integer broker config.
    pub fn int(&self, name: &str) -> Option<i64> {
        as_int(self.value(name)?)
    }
}

pub(super) fn default_value(spec: &ConfigSpec) -> Option<Value> {
    spec.parse(spec.default_text()?).ok()
}

pub(super) fn as_int(value: Value) -> Option<i64> {
    match value {
        Value::Int(n) => Some(n),
        Value::Bool(_) | Value::Double(_) | Value::List(_) | Value::Text(_) => None,
    }
}
