//! Validates group configs against the minimum and maximum values set in the broker configs.

use super::layers::{Layers, Overrides, as_int, default_value};
use super::spelling::unknown_name;
use super::table::ConfigTable;
use crate::decide::check_topic_name;
use crate::image::ConfigResourceKind;
use headwater_settings::config::{ConfigProblem, Value, split_list};
use std::collections::BTreeSet;

/// The group config that selects an assignor, and the only name that it can have.
pub(super) const STREAMS_ASSIGNOR: (&str, &str) = ("streams.assignor.name", "sticky");

/// Checks all overrides of a group.
pub(super) fn check_group(layers: Layers<'_>, overrides: &Overrides) -> Result<(), ConfigProblem> {
    for name in overrides.keys() {
        if ConfigTable::get().group(name).is_none() {
            return Err(unknown_name(ConfigResourceKind::Group, name));
        }
    }
    for (name, text) in overrides {
        let Some(spec) = ConfigTable::get().group(name) else { continue };
        if let Value::Int(n) = spec.parse(text)? {
            check_bounds(layers, name, n)?;
        }
    }
    check_dead_letter_topic(overrides)?;
    check_streams(overrides)?;
    let in_force = |name: &str| {
        let spec = ConfigTable::get().group(name)?;
        let own = overrides.get(name).and_then(|text| spec.parse(text).ok());
        let brokers = || layers.value(&format!("group.{name}"));
        as_int(own.or_else(brokers).or_else(|| default_value(spec))?)
    };
    for kind in ["consumer", "share", "streams"] {
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        let session = format!("{kind}.session.timeout.ms");
        if in_force(&session) <= in_force(&heartbeat) {
            return Err(ConfigProblem::invalid(format!(
                "{session} must be greater than {heartbeat}"
            )));
        }
    }
    Ok(())
}

fn check_streams(overrides: &Overrides) -> Result<(), ConfigProblem> {
    let (name, only) = STREAMS_ASSIGNOR;
    if let Some(other) = overrides.get(name).map(|text| text.trim()).filter(|text| *text != only) {
        return Err(ConfigProblem::invalid(format!(
            "{name} '{other}' is not a registered task assignor. Registered assignors are: [{only}]."
        )));
    }
    let name = "streams.rack.aware.assignment.tags";
    overrides.get(name).map_or(Ok(()), |tags| check_distinct_tags(name, tags))
}

pub(super) fn check_distinct_tags(name: &str, text: &str) -> Result<(), ConfigProblem> {
    let tags = split_list(text);
    match BTreeSet::from_iter(&tags).len() == tags.len() {
        true => Ok(()),
        false => {
            Err(ConfigProblem::invalid(format!("{name} must not contain duplicate tag keys.")))
        }
    }
}

/// Rejects a name that can never be a dead letter topic. Such a name would stall the group, because no dead letter
/// could be written.
///
/// The required name prefix and the dead letter topic's configs may change later, so the brokers check them and this
/// function does not.
fn check_dead_letter_topic(overrides: &Overrides) -> Result<(), ConfigProblem> {
    let name = "errors.deadletterqueue.topic.name";
    let topic = overrides.get(name).map_or("", |text| text.trim());
    if topic.is_empty() || (check_topic_name(topic).is_ok() && !topic.starts_with("__")) {
        return Ok(());
    }
    let why = "The value must be a valid topic name that does not begin with __";
    Err(ConfigProblem::invalid_value(name, topic, why))
}

/// Checks a value against its bounds, if it has any. For example, `consumer.session.timeout.ms` must be between
/// `group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`.
fn check_bounds(layers: Layers<'_>, name: &str, n: i64) -> Result<(), ConfigProblem> {
    let Some((kind, rest)) = name.split_once('.') else { return Ok(()) };
    let rest = rest.strip_prefix("num.").unwrap_or(rest);
    let bound = |side: &str| {
        let bound = format!("group.{kind}.{side}.{rest}");
        Some((layers.int(&bound)?, bound))
    };
    match (bound("min"), bound("max")) {
        (Some((least, bound)), _) if n < least => {
            Err(ConfigProblem::invalid(format!("{name} must be greater than or equal to {bound}")))
        }
        (_, Some((most, bound))) if n > most => {
            Err(ConfigProblem::invalid(format!("{name} must be less than or equal to {bound}")))
        }
        _ => Ok(()),
    }
}
