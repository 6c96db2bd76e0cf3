//! The transforms as a connector's config drives them.

#![cfg(test)]

mod chain;
mod java;
mod values;

use headwater_connector::Properties;

/// The config of one transform `t`. Kafka's classes need no package.
fn single(class: &str, settings: &[(&str, &str)]) -> Properties {
    let own = settings.iter().copied().chain([("type", class)]);
    let own = own.map(|(name, value)| (format!("transforms.t.{name}"), value.into()));
    own.chain([("transforms".into(), "t".into())]).collect()
}
