//! The settings in force for one share group.

use super::broker::BrokerConfig;
use crate::image::{ConfigResource, ConfigResourceKind, Configs, Image};
use headwater_settings::config::ShareStart;
use std::str::FromStr;

/// The effective configs of a share group: its own `share.*` and `errors.deadletterqueue.*` overrides, or else the
/// broker's `group.share.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub start: ShareStart,
    pub is_read_committed: bool,
    pub delivery_count_limit: i16,
    pub max_record_locks: usize,
    pub record_lock_duration_ms: i32,
    pub may_renew: bool,
    pub dead_letter_topic: Option<String>,
    pub dead_letter_copies_record: bool,
}

impl ShareGroupConfig {
    /// Resolves a share group's effective configs from its overrides and the broker's defaults.
    pub fn resolve(broker: &BrokerConfig, image: &Image, group: &str) -> Self {
        let resource = ConfigResource { kind: ConfigResourceKind::Group, name: group.into() };
        match image.configs(&resource) {
            Some(own) => Self::with(broker, own),
            None => Self::with(broker, &Configs::new()),
        }
    }

    /// Applies the group's overrides in `own`, which were validated when they were set.
    fn with(broker: &BrokerConfig, own: &Configs) -> Self {
        let text = |name: &str| own.get(name).map_or("", |text| text.trim());
        let is = |name: &str, word: &str| text(name).eq_ignore_ascii_case(word);
        let topic = text("errors.deadletterqueue.topic.name");
        Self {
            session_timeout_ms: number(own, "share.session.timeout.ms")
                .unwrap_or(broker.group_share_session_timeout_ms),
            heartbeat_interval_ms: number(own, "share.heartbeat.interval.ms")
                .unwrap_or(broker.group_share_heartbeat_interval_ms),
            assignment_interval_ms: number(own, "share.assignment.interval.ms")
                .unwrap_or(broker.group_share_assignment_interval_ms),
            start: match text("share.auto.offset.reset") {
                "" if broker.share_groups_start_earliest => ShareStart::Earliest,
                reset => ShareStart::parse(reset).unwrap_or(ShareStart::Latest),
            },
            is_read_committed: is("share.isolation.level", "read_committed"),
            delivery_count_limit: number(own, "share.delivery.count.limit")
                .unwrap_or(broker.group_share_delivery_count_limit),
            max_record_locks: number(own, "share.partition.max.record.locks")
                .unwrap_or(broker.group_share_partition_max_record_locks),
            record_lock_duration_ms: number(own, "share.record.lock.duration.ms")
                .unwrap_or(broker.group_share_record_lock_duration_ms),
            may_renew: !is("share.renew.acknowledge.enable", "false"),
            dead_letter_topic: (!topic.is_empty()).then(|| topic.to_owned()),
            dead_letter_copies_record: is("errors.deadletterqueue.copy.record.enable", "true"),
        }
    }
}

fn number<T: FromStr>(own: &Configs, name: &str) -> Option<T> {
    own.get(name)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layers, ServerConfig};

    #[test]
    fn the_setting_of_a_group_wins_over_that_of_the_broker() {
        let builder = ServerConfig::builder().set("group.share.delivery.count.limit", "7");
        let broker = BrokerConfig::resolve(Layers::at_start(&builder.build().unwrap()));
        let usual = ShareGroupConfig::with(&broker, &Configs::new());
        assert_eq!((usual.delivery_count_limit, usual.may_renew), (7, true));
        assert_eq!(usual.dead_letter_topic, None);
        let own = Configs::from([("share.delivery.count.limit".into(), " 3".into())]);
        assert_eq!(ShareGroupConfig::with(&broker, &own).delivery_count_limit, 3);
    }
}
