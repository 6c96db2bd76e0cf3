//! The rules for the configs of a topic with tiered storage.

use super::layers::{Layers, Overrides};
use super::topic::TopicConfig;
use headwater_settings::config::{ConfigProblem, Value};
use headwater_types::topics::INTERNAL_TOPICS;

/// The value of a local retention limit that means "the same as the topic's total retention limit".
const SAME_AS_TOTAL: i64 = -2;

pub(crate) const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// Whether a topic's overrides turn tiered storage on.
pub fn is_tiered(configs: &Overrides) -> bool {
    configs.get(REMOTE_STORAGE_ENABLE).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// Validates a topic's new overrides together. Each one has already been validated on its own.
pub(super) fn check(
    layers: Layers<'_>,
    topic: &str,
    wanted: &Overrides,
    existing: &Overrides,
) -> Result<(), ConfigProblem> {
    if !is_tiered(wanted) && !is_tiered(existing) {
        return Ok(());
    }
    let refuse = |text: &str| Err(ConfigProblem::invalid(text.to_owned()));
    let config = TopicConfig::resolve(layers, wanted);
    if !is_tiered(wanted) {
        return match config.remote_log_delete_on_disable {
            true => Ok(()),
            false => refuse(
                "Turning remote.storage.enable off deletes the remote data. Confirm that with \
                 remote.log.delete.on.disable=true, or keep the data with remote.log.copy.disable=true.",
            ),
        };
    }
    if !is_tiered(existing) {
        if layers.value("remote.log.storage.system.enable") != Some(Value::Bool(true)) {
            return refuse(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
                 with remote log storage. Set remote.log.storage.system.enable=true and \
                 remote.log.storage.url on every node, and restart them.",
            );
        }
        if layers.text("remote.log.storage.url").is_none_or(|url| url.trim().is_empty()) {
            return refuse("Tiered storage needs remote.log.storage.url on every node.");
        }
    }
    // Internal topics cannot be tiered, because coordinators load them from the local log.
    if INTERNAL_TOPICS.contains(&topic) {
        return refuse("An internal topic cannot use tiered storage.");
    }
    if config.cleanup_policy.compact {
        return refuse("A compacted topic cannot use tiered storage.");
    }
    for (unit, lag, local, total) in [
        ("ms", config.remote_copy_lag_ms, config.local_retention_ms, config.retention_ms),
        (
            "bytes",
            config.remote_copy_lag_bytes,
            config.local_retention_bytes,
            config.retention_bytes,
        ),
    ] {
        // An inherited lag blocks no change, because the uploader limits it to the local retention.
        let name = format!("remote.copy.lag.{unit}");
        let kept = if local == SAME_AS_TOTAL { total } else { local };
        if wanted.contains_key(name.as_str()) && (0..lag).contains(&kept) {
            let why =
                format!("Value must not exceed local.retention.{unit} (effective value: {kept})");
            return Err(ConfigProblem::invalid_value(&name, lag, &why));
        }
        if local == SAME_AS_TOTAL || local == total {
            continue;
        }
        if total >= 0 && !(0..=total).contains(&local) {
            return refuse(&format!(
                "local.retention.{unit} ({local}) must not exceed retention.{unit} ({total})."
            ));
        }
        if config.remote_log_copy_disable {
            return refuse(&format!(
                "With remote.log.copy.disable=true, new records stay on disk for the whole retention. \
                 Set local.retention.{unit} to -2."
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerConfig;

    const ON: &str = "remote.storage.enable=true";

    /// Validates a topic's `wanted` configs. Returns the error message, or an empty string if they are valid.
    fn answer(url: &str, topic: &str, wanted: &str, existing: &str) -> String {
        let parse = |text: &str| -> Overrides {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(name, value)| (name.into(), value.into())).collect()
        };
        let server = ServerConfig::builder()
            .set("remote.log.storage.system.enable", "true")
            .set("remote.log.storage.url", url)
            .build()
            .unwrap();
        let checked = check(Layers::at_start(&server), topic, &parse(wanted), &parse(existing));
        checked.err().map(|problem| problem.message).unwrap_or_default()
    }

    #[test]
    fn a_tiered_topic_needs_configs_that_fit_together() {
        for (more, refusal) in [
            ("", ""),
            ("local.retention.ms=5 retention.ms=-1", ""),
            ("local.retention.ms=6 retention.ms=5", "local.retention.ms (6) must not"),
            ("local.retention.bytes=-1 retention.bytes=5", "local.retention.bytes (-1) must not"),
            ("remote.copy.lag.ms=5 local.retention.ms=5 remote.copy.lag.bytes=9", ""),
            ("remote.copy.lag.ms=-1 retention.ms=5", ""),
            (
                "remote.copy.lag.ms=6 retention.ms=5",
                "Invalid value 6 for configuration remote.copy.lag.ms",
            ),
            (
                "remote.copy.lag.bytes=6 local.retention.bytes=5",
                "Invalid value 6 for configuration remote",
            ),
            ("cleanup.policy=delete,compact", "A compacted topic"),
            ("remote.log.copy.disable=true", ""),
            ("remote.log.copy.disable=true local.retention.ms=5", "With remote.log.copy.disable"),
        ] {
            let found = answer("file:///tier", "t", &format!("{ON} {more}"), "");
            assert!(found.starts_with(refusal), "{more}: {found}");
            assert_eq!(found.is_empty(), refusal.is_empty(), "{more}: {found}");
        }
        assert!(answer("file:///tier", "__consumer_offsets", ON, "").starts_with("An internal"));
        assert!(answer("", "t", ON, "").contains("remote.log.storage.url"));
    }

    #[test]
    fn remote_data_is_deleted_only_on_request() {
        assert!(answer("file:///tier", "t", "", ON).starts_with("Turning"));
        assert_eq!(answer("file:///tier", "t", "remote.log.delete.on.disable=true", ON), "");
    }
}
