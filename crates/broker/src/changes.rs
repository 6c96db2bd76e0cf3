//! Logs metadata changes: created and deleted topics, and changed configs.

use headwater_metadata::config::{ConfigTable, Status};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs, Delta, Image};
use headwater_security::acl::derived::{dead_letters_of, deleted_rows_of, mark_of};
use std::fmt::Write;

/// Logs one line for each topic that was created, deleted or given more partitions, and for each resource whose configs
/// changed.
pub(crate) fn log_changes(old: &Image, new: &Image, delta: &Delta) {
    for topic in &delta.topics_deleted {
        tracing::info!(
            topic = &*topic.name,
            id = %topic.id,
            partitions = topic.partition_count(),
            "a topic was deleted, its records with it"
        );
    }
    for topic in &delta.topics_created {
        tracing::info!(
            topic = &*topic.name,
            id = %topic.id,
            partitions = topic.partition_count(),
            replicas = topic.replication_factor(),
            configs = format_configs(&topic.configs, ConfigResourceKind::Topic),
            "a topic was created"
        );
        let dead_letters = dead_letters_of(&topic.name);
        if mark_of(&dead_letters).is_some_and(|it| new.acls().contains(&it)) {
            tracing::warn!(
                topic = dead_letters,
                resource = deleted_rows_of(&topic.name),
                "dead letters are older than their table's topic, so their readers also need READ on this resource"
            );
        }
    }
    for change in &delta.topics_changed {
        let (before, now) = (change.old.partition_count(), change.new.partition_count());
        if before != now {
            tracing::info!(topic = &*change.new.name, before, now, "a topic has more partitions");
        }
        if change.configs_changed {
            let kind = ConfigResourceKind::Topic;
            let changes = format_diff(&change.old.configs, &change.new.configs, kind);
            tracing::info!(topic = &*change.new.name, changes, "a topic's configs were changed");
        }
    }
    let none = Configs::new();
    let configs = |image: &Image, resource: &ConfigResource| {
        image.configs(resource).map_or_else(|| none.clone(), |configs| (**configs).clone())
    };
    for resource in delta.configs.iter().filter(|one| **one != ConfigResource::controller_state()) {
        let (before, now) = (configs(old, resource), configs(new, resource));
        tracing::info!(
            kind = ?resource.kind,
            name = if resource.name.is_empty() { "(all)" } else { &resource.name },
            changes = format_diff(&before, &now, resource.kind),
            "configs were changed"
        );
    }
}

/// Formats configs as `a=1, b=2`.
fn format_configs(configs: &Configs, kind: ConfigResourceKind) -> String {
    format_diff(&Configs::new(), configs, kind)
}

/// Formats the added, changed and removed configs as `a=2, b removed`.
fn format_diff(before: &Configs, now: &Configs, kind: ConfigResourceKind) -> String {
    let mut text = String::new();
    let mut add = |change: std::fmt::Arguments<'_>| {
        // Writing to a String cannot fail.
        let _ = write!(text, "{}{change}", if text.is_empty() { "" } else { ", " });
    };
    for (name, value) in now.iter().filter(|(name, value)| before.get(*name) != Some(*value)) {
        match may_be_shown(name, kind) {
            true if has_effect(name, kind) => add(format_args!("{name}={value}")),
            true => add(format_args!("{name}={value} (without effect)")),
            false => add(format_args!("{name}=(hidden)")),
        }
    }
    for (name, _) in before.iter().filter(|(name, _)| !now.contains_key(*name)) {
        add(format_args!("{name} removed"));
    }
    text
}

/// Whether a config's value may be logged. As in Kafka, an unknown broker config is hidden, because it may hold a
/// secret.
fn may_be_shown(name: &str, kind: ConfigResourceKind) -> bool {
    kind != ConfigResourceKind::Broker
        || ConfigTable::get().broker(name).is_some_and(|spec| !spec.sensitive())
}

/// Whether a config has an effect in Headwater. Configs that are not in the table belong to other components, and count
/// as effective.
fn has_effect(name: &str, kind: ConfigResourceKind) -> bool {
    let table = ConfigTable::get();
    let spec = match kind {
        ConfigResourceKind::Topic => table.topic(name),
        ConfigResourceKind::Broker => table.broker(name),
        ConfigResourceKind::Group => table.group(name),
        ConfigResourceKind::ClientMetrics => table.client_metrics(name),
    };
    spec.is_none_or(|spec| spec.status == Status::Works)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
    }

    #[test]
    fn a_difference_names_what_changed_and_hides_secrets() {
        let before =
            configs(&[("retention.ms", "1"), ("segment.ms", "2"), ("preallocate", "true")]);
        let now = configs(&[("retention.ms", "5"), ("segment.ms", "2")]);
        let told = format_diff(&before, &now, ConfigResourceKind::Topic);
        assert_eq!(told, "retention.ms=5, preallocate removed");
        let idle = configs(&[("remote.log.manager.follower.thread.pool.size", "3")]);
        assert_eq!(
            format_configs(&idle, ConfigResourceKind::Broker),
            "remote.log.manager.follower.thread.pool.size=3 (without effect)"
        );
        let secrets = configs(&[
            ("log.retention.ms", "7"),
            ("listener.name.a.ssl.key.password", "x"),
            ("ssl.key.password", "x"),
        ]);
        assert_eq!(
            format_configs(&secrets, ConfigResourceKind::Broker),
            "listener.name.a.ssl.key.password=(hidden), log.retention.ms=7, ssl.key.password=(hidden)"
        );
    }
}
