//! The rules by which the services are judged.

use super::records::Records;
use super::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL, Services};
use crate::cluster::checks;
use crate::cluster::findings::Finding;
use crate::internal::TopicKind;
use headwater_client::core::admin::{GroupListing, GroupState};
use serde_json::Value;

impl Services {
    /// The findings, some of them without subjects.
    pub fn findings(&self) -> [Finding; 8] {
        let schemas = self.topics.iter().filter(|(_, kind)| **kind == TopicKind::Schemas);
        let has_no_registry = self.groups_of(REGISTRY_PROTOCOL).is_some_and(|all| all.is_empty());
        [
            checks::SERVICE_DOWN.finding(self.down()),
            checks::CONNECTOR_FAILED.finding(self.failed_connectors()),
            checks::CONNECTOR_RETRYING.finding(self.tasks_where(|status| {
                field(status, "/state") == "RUNNING" && field(status, "/details/restarting") == true
            })),
            checks::ICEBERG_UNSERVED.finding(self.unserved.clone()),
            checks::ICEBERG_DEAD_LETTERS.finding(self.with_dead_letters.clone()),
            checks::QUERY_NOT_RUNNING.finding(self.stopped_queries()),
            // The brokers forget an empty group after some minutes. A copy of the topic looks the same.
            checks::REGISTRY_ABSENT.finding(
                schemas.filter(|_| has_no_registry).map(|(name, _)| name.clone()).collect(),
            ),
            checks::SERVICES_UNCHECKED.finding(self.unchecked()),
        ]
    }

    fn down(&self) -> Vec<String> {
        let mut down = Vec::new();
        for (protocol, service) in [(REGISTRY_PROTOCOL, "registry"), (CONNECT_PROTOCOL, "Connect")]
        {
            let empty = self.groups_of(protocol).into_iter().flatten().filter(|one| !is_live(one));
            down.extend(empty.map(|one| format!("{service} (group {})", one.group)));
        }
        // The statuses outlive the workers' empty group.
        if self.groups_of(CONNECT_PROTOCOL).is_some_and(|all| all.is_empty()) {
            let has_connectors = |(_, records): &(&String, &Records)| {
                with_prefix(records, "status-connector-").next().is_some()
            };
            let topics = self.read_topics(TopicKind::ConnectStatus).filter(has_connectors);
            down.extend(topics.map(|(topic, _)| format!("Connect (topic {topic})")));
        }
        down
    }

    fn failed_connectors(&self) -> Vec<String> {
        let has_failed = |status: &[u8]| field(status, "/state") == "FAILED";
        let connectors = self.statuses("status-connector-").filter(|it| has_failed(it.1));
        connectors.map(|(name, _)| name.to_owned()).chain(self.tasks_where(has_failed)).collect()
    }

    fn tasks_where(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<String> {
        let tasks = self.statuses("status-task-").filter(|it| is_wanted(it.1));
        let tasks = tasks.filter_map(|(name, _)| name.rsplit_once('-'));
        tasks.map(|(name, task)| format!("{name} (task {task})")).collect()
    }

    fn statuses(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &[u8])> {
        let topics = self.read_topics(TopicKind::ConnectStatus);
        topics.flat_map(move |(_, records)| with_prefix(records, prefix))
    }

    /// A server leaves the group of a query that has failed, until it tries again.
    fn stopped_queries(&self) -> Vec<String> {
        let Some(groups) = &self.groups else { return Vec::new() };
        let mut stopped = Vec::new();
        for (_, records) in self.read_topics(TopicKind::SqlCatalog) {
            for (id, query) in with_prefix(records, "query/") {
                let Some(run) = records.get(&format!("run/{id}")) else { continue };
                let Value::String(group) = field(run, "/application") else { continue };
                let runs = groups.iter().any(|one| one.group == group && is_live(one));
                if !runs && field(query, "/object/paused") == false {
                    stopped.push(id.to_owned());
                }
            }
        }
        stopped
    }

    fn unchecked(&self) -> Vec<String> {
        let lacks_groups = self.groups.is_none() && !self.topics.is_empty();
        let groups = lacks_groups.then(|| "a broker has not listed its groups".to_owned());
        let unread = self
            .records
            .iter()
            .filter_map(|(topic, records)| Some(format!("{topic} ({})", records.as_ref().err()?)));
        groups.into_iter().chain(unread).collect()
    }

    /// `None` if the groups are unknown.
    fn groups_of(&self, protocol: &str) -> Option<Vec<&GroupListing>> {
        Some(self.groups.as_ref()?.iter().filter(|one| one.protocol_type == protocol).collect())
    }

    fn read_topics(&self, kind: TopicKind) -> impl Iterator<Item = (&String, &Records)> {
        let own =
            self.records.iter().filter(move |(name, _)| self.topics.get(*name) == Some(&kind));
        own.filter_map(|(name, records)| Some((name, records.as_ref().ok()?)))
    }
}

/// A streams group is `NotReady` while one of its topics is missing.
fn is_live(group: &GroupListing) -> bool {
    match &group.state {
        GroupState::Empty | GroupState::Dead => false,
        state => state.name() != "NotReady",
    }
}

/// The records whose keys have a prefix, with the rest of each key.
fn with_prefix<'r>(
    records: &'r Records,
    prefix: &'r str,
) -> impl Iterator<Item = (&'r str, &'r [u8])> {
    records.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, &value[..])))
}

/// Null if the record is no JSON or lacks the field.
fn field(record: &[u8], pointer: &str) -> Value {
    let json: Value = serde_json::from_slice(record).unwrap_or_default();
    json.pointer(pointer).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::ServiceTopics;
    use headwater_client::core::admin::GroupType;

    const CATALOG: &str = "_headwater-sql-default__catalog";

    /// Groups are `NAME/PROTOCOL/STATE`, and records are `KEY=VALUE`.
    fn services(groups: &str, topics: &[(&str, &str)]) -> Services {
        let group = |text: &str| {
            let parts: Vec<_> = text.split('/').collect();
            GroupListing {
                group: parts[0].to_owned(),
                protocol_type: parts[1].to_owned(),
                state: GroupState::from_name(parts[2]),
                kind: GroupType::from_name("classic"),
            }
        };
        let groups = Some(groups.split_whitespace().map(group).collect());
        let mut services = Services { groups, ..Services::default() };
        for &(topic, records) in topics {
            let pairs = records.split_whitespace().map(|pair| pair.split_once('=').unwrap());
            let records = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
            services.topics.insert(topic.into(), ServiceTopics::default().kind(topic).unwrap());
            services.records.insert(topic.into(), Ok(records));
        }
        services
    }

    fn told(services: &Services) -> Vec<String> {
        let found = services.findings().into_iter().filter(|one| !one.subjects.is_empty());
        found
            .map(|one| format!("{:?} {} {}", one.severity, one.kind, one.subjects.join(",")))
            .collect()
    }

    #[test]
    fn clusters_without_services_or_with_running_ones_have_no_finding() {
        assert_eq!(told(&Services::default()), [""; 0]);
        assert_eq!(told(&services("billing/consumer/Empty", &[])), [""; 0]);
        let topics = [
            ("_schemas", ""),
            (
                "docker-connect-status",
                r#"status-connector-a={"state":"RUNNING"} status-task-a-0=?"#,
            ),
            ("_confluent-ksql-default__command_topic", ""),
        ];
        let groups = "r/sr/Stable compose/connect/PreparingRebalance";
        assert_eq!(told(&services(groups, &topics)), [""; 0]);
    }

    #[test]
    fn a_stopped_service_is_found_also_after_its_group_has_expired() {
        let topics = [("_schemas", ""), ("connect-status", "status-connector-a={}")];
        assert_eq!(
            told(&services("r/sr/Empty c/connect/Empty", &topics)),
            ["Warning service_down registry (group r),Connect (group c)"]
        );
        assert_eq!(
            told(&services("", &topics)),
            [
                "Warning service_down Connect (topic connect-status)",
                "Advice registry_absent _schemas"
            ]
        );
        assert_eq!(told(&services("", &[("connect-status", "")])), [""; 0]);
    }

    #[test]
    fn failed_connectors_and_tasks_are_named() {
        let records = r#"status-connector-a={"state":"FAILED"} status-task-b-c-0={"state":"PAUSED"}
            status-task-b-c-1={"state":"FAILED"}"#;
        assert_eq!(
            told(&services("c/connect/Stable", &[("connect-status", records)])),
            ["Warning connector_failed a,b-c (task 1)"]
        );
    }

    #[test]
    fn a_running_task_that_waits_after_an_error_is_named() {
        let records = r#"status-task-a-0={"state":"RUNNING","details":{"restarting":true}}
            status-task-a-1={"state":"RUNNING","details":{"restarting":false,"restarts":3}}
            status-task-a-2={"state":"PAUSED","details":{"restarting":true}}"#;
        assert_eq!(
            told(&services("c/connect/Stable", &[("connect-status", records)])),
            ["Warning connector_retrying a (task 0)"]
        );
    }

    #[test]
    fn a_query_needs_a_live_group_unless_it_is_paused() {
        let records = ["A", "B", "C", "D", "E"].map(|id| {
            let paused = id == "E";
            format!(
                r#"query/{id}={{"object":{{"paused":{paused}}}}} run/{id}={{"application":"{id}"}}"#
            )
        });
        let groups = "A/streams/Stable B/streams/Empty C/streams/NotReady E/streams/Empty";
        let mut services = services(groups, &[(CATALOG, &records.join(" "))]);
        assert_eq!(told(&services), ["Warning query_not_running B,C,D"]);
        services.groups = None;
        assert_eq!(
            told(&services),
            ["Advice services_unchecked a broker has not listed its groups"]
        );
    }
}
