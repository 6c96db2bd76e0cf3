//! The rules by which the services are judged.

use super::records::Records;
use super::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL, Services};
use crate::cluster::checks;
use crate::cluster::findings::Finding;
use crate::cluster::tables::TableFacts;
use crate::iceberg;
use crate::services::{INEFFECTIVE, MISSING_TOPICS, TopicKind};
use headwater_client::admin::{GroupListing, GroupState};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

impl Services {
    /// The findings, some of them without subjects.
    pub fn findings(&self) -> [Finding; 16] {
        let facts = self.table_facts();
        let damaged = facts.iter().filter(|it| it.1.damaged_files > 0).map(|it| it.0.clone());
        let at_risk = self.tables.risks.iter().map(|(topic, risk)| format!("{topic} ({risk})"));
        let schemas = self.topics_of(TopicKind::Schemas).filter(|it| !self.read_only.contains(*it));
        let refusing = self.registries.values().flatten().flatten().cloned().collect();
        let has_no_registry = self.groups_of(REGISTRY_PROTOCOL).is_some_and(|all| all.is_empty());
        [
            checks::SERVICE_DOWN.finding(self.down()),
            checks::REGISTRY_REFUSES_CHANGES.finding(refusing),
            checks::CONNECTOR_FAILED.finding(self.failed_connectors()),
            checks::CONNECTOR_RETRYING.finding(self.tasks_where(|status| {
                field(status, "/state") == "RUNNING" && field(status, "/details/restarting") == true
            })),
            checks::CONNECTOR_SETTINGS.finding(self.listing("status-connector-", INEFFECTIVE)),
            checks::CONNECTOR_TOPIC_MISSING.finding(self.listing("status-task-", MISSING_TOPICS)),
            checks::ICEBERG_REFUSED.finding(self.refused_tables()),
            checks::ICEBERG_PAUSED.finding(self.paused_tables()),
            checks::ICEBERG_UNSERVED.finding(self.unserved_tables()),
            checks::ICEBERG_DEAD_LETTERS.finding(self.tables.with_dead_letters.clone()),
            checks::ICEBERG_GAPS.finding(self.tables_with_gaps(&facts)),
            checks::ICEBERG_DAMAGED.finding(damaged.collect()),
            checks::ICEBERG_AT_RISK.finding(at_risk.collect()),
            checks::QUERY_NOT_RUNNING.finding(self.stopped_queries()),
            // The brokers forget an empty group after some minutes. A copy of the topic looks the same.
            checks::REGISTRY_ABSENT.finding(schemas.filter(|_| has_no_registry).cloned().collect()),
            checks::SERVICES_UNCHECKED.finding(self.unchecked()),
        ]
    }

    fn down(&self) -> Vec<String> {
        let mut down = Vec::new();
        for (protocol, service, kind) in [
            (REGISTRY_PROTOCOL, "registry", TopicKind::Schemas),
            (CONNECT_PROTOCOL, "Connect", TopicKind::ConnectConfigs),
        ] {
            // A former primary still has the groups of the services that now wait.
            let is_copy = |topic: &String| self.read_only.contains(topic);
            if self.topics_of(kind).any(is_copy) && self.topics_of(kind).all(is_copy) {
                continue;
            }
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

    /// The connectors or tasks whose status has names in this list of its details, each with those names.
    fn listing(&self, prefix: &'static str, list: &str) -> Vec<String> {
        let subject = |(name, status)| {
            let names = field(status, &format!("/details/{list}"));
            let names = Vec::from_iter(names.as_array()?.iter().filter_map(Value::as_str));
            Some(format!("{name} ({})", names.join(", ")))
        };
        self.statuses(prefix).filter_map(subject).collect()
    }

    /// The tables that another cluster owns.
    fn refused_tables(&self) -> Vec<String> {
        let tasks = self.statuses("status-task-");
        let tasks = tasks.filter(|(_, status)| field(status, "/details/refused").is_string());
        self.tables_of(&tasks.filter_map(|(name, _)| Some(name.rsplit_once('-')?.0)).collect())
    }

    fn paused_tables(&self) -> Vec<String> {
        let is_paused =
            |status| matches!(field(status, "/state").as_str(), Some("PAUSED" | "STOPPED"));
        let paused = self.statuses("status-connector-").filter(|(_, status)| is_paused(status));
        self.tables_of(&paused.map(|(name, _)| name).collect())
    }

    fn unserved_tables(&self) -> Vec<String> {
        let explained = [self.refused_tables(), self.paused_tables()].concat();
        self.tables.unserved.iter().filter(|topic| !explained.contains(topic)).cloned().collect()
    }

    /// The reports of the tables' tasks, by topic.
    pub(super) fn table_facts(&self) -> BTreeMap<String, TableFacts> {
        let names = self.tables.topics.iter().map(|it| (iceberg::connector_name(it), it));
        let (topics, mut tasks) = (BTreeMap::from_iter(names), BTreeMap::<_, Vec<Value>>::new());
        for (name, status) in self.statuses("status-task-") {
            if let Some(topic) = name.rsplit_once('-').and_then(|it| topics.get(it.0)) {
                tasks.entry(*topic).or_default().push(field(status, ""));
            }
        }
        tasks.into_iter().map(|(topic, all)| (topic.clone(), TableFacts::of(&all))).collect()
    }

    fn tables_with_gaps(&self, facts: &BTreeMap<String, TableFacts>) -> Vec<String> {
        let subject = |(topic, facts): (&String, &TableFacts)| {
            let missing = facts.missing(self.tables.with_dead_letters.contains(topic));
            let reasons = Vec::from_iter(missing.map(|it| it.0));
            (!reasons.is_empty()).then(|| format!("{topic} ({})", reasons.join(" and ")))
        };
        facts.iter().filter_map(subject).collect()
    }

    fn tables_of(&self, connectors: &BTreeSet<&str>) -> Vec<String> {
        let is_named = |topic: &&String| connectors.contains(&*iceberg::connector_name(topic));
        self.tables.topics.iter().filter(is_named).cloned().collect()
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

    /// A server records the failure of a query in the catalog. Without a server, the query's group is empty.
    fn stopped_queries(&self) -> Vec<String> {
        let mut stopped = Vec::new();
        for (_, records) in self.read_topics(TopicKind::SqlCatalog) {
            for (id, query) in with_prefix(records, "query/") {
                let run = records.get(&format!("run/{id}"));
                let group = run.map(|run| field(run, "/application")).unwrap_or_default();
                let is_idle =
                    self.groups.as_ref().zip(group.as_str()).is_some_and(|(all, group)| {
                        !all.iter().any(|one| one.group == group && is_live(one))
                    });
                let has_failed = records.contains_key(&format!("progress/failed/{id}"));
                if (is_idle || has_failed) && field(query, "/object/paused") == false {
                    stopped.push(id.to_owned());
                }
            }
        }
        stopped
    }

    fn unchecked(&self) -> Vec<String> {
        let lacks_groups = self.groups.is_none() && !self.topics.is_empty();
        let groups = lacks_groups.then(|| "a broker has not listed its groups".to_owned());
        let own = self.records.iter().filter(|(topic, _)| !self.read_only.contains(*topic));
        let unread = own
            .filter_map(|(topic, records)| Some(format!("{topic} ({})", records.as_ref().err()?)));
        let registries = self.registries.iter().filter_map(|(group, refusing)| {
            Some(format!("group {group} ({})", refusing.as_ref().err()?))
        });
        // Only the statuses show a table's task that fails again and again.
        let lacks_statuses = self.tables.topics.len() > self.tables.unserved.len()
            && self.topics_of(TopicKind::ConnectStatus).next().is_none();
        let statuses = lacks_statuses.then(|| "Connect's status topic (not found)".to_owned());
        let all = groups.into_iter().chain(unread).chain(registries).chain(statuses);
        all.chain(self.tables.unchecked.clone()).collect()
    }

    fn topics_of(&self, kind: TopicKind) -> impl Iterator<Item = &String> {
        self.topics.iter().filter(move |(_, own)| **own == kind).map(|(name, _)| name)
    }

    /// `None` if the groups are unknown.
    fn groups_of(&self, protocol: &str) -> Option<Vec<&GroupListing>> {
        Some(self.groups.as_ref()?.iter().filter(|one| one.protocol_type == protocol).collect())
    }

    fn read_topics(&self, kind: TopicKind) -> impl Iterator<Item = (&String, &Records)> {
        let own = self.topics_of(kind).filter(|name| !self.read_only.contains(*name));
        own.filter_map(|name| Some((name, self.records.get(name)?.as_ref().ok()?)))
    }
}

/// A streams group is `NotReady` while one of its topics is missing.
pub(super) fn is_live(group: &GroupListing) -> bool {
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
pub(super) fn field(record: &[u8], pointer: &str) -> Value {
    let json: Value = serde_json::from_slice(record).unwrap_or_default();
    json.pointer(pointer).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::ServiceTopics;
    use headwater_client::admin::GroupType;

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
    fn a_query_that_has_failed_is_named_although_its_group_is_alive() {
        let records = r#"query/A={"object":{"paused":false}} run/A={"application":"A"}
            progress/failed/A={} progress/failed/GONE={}"#;
        let services = services("A/streams/Stable", &[(CATALOG, records)]);
        assert_eq!(told(&services), ["Warning query_not_running A"]);
    }

    #[test]
    fn the_services_of_a_standby_wait_for_the_cut_over() {
        let topics = [
            ("_schemas", ""),
            ("connect-configs", ""),
            ("connect-status", r#"status-connector-a={"state":"FAILED"}"#),
            (CATALOG, r#"query/A={"object":{"paused":false}} run/A={"application":"A"}"#),
        ];
        for groups in ["", "r/sr/Empty c/connect/Empty"] {
            let mut standby = services(groups, &topics);
            assert_eq!(told(&standby).len(), 3 + usize::from(groups.is_empty()));
            standby.read_only = topics.iter().map(|it| it.0.to_owned()).collect();
            assert_eq!(told(&standby), [""; 0]);
        }
    }

    #[test]
    fn a_table_that_is_not_written_is_named_once_with_its_cause() {
        let records = r#"status-task-iceberg-a-0={"state":"RUNNING","details":{"refused":"why"}}
            status-connector-iceberg-b={"state":"PAUSED"} status-connector-d={"state":"PAUSED"}"#;
        let mut services = services("c/connect/Stable", &[("connect-status", records)]);
        services.tables.topics = ["a", "b", "c", "d"].map(str::to_owned).into();
        services.tables.unserved = ["a", "c"].map(str::to_owned).into();
        assert_eq!(
            told(&services),
            ["Warning iceberg_refused a", "Warning iceberg_paused b", "Warning iceberg_unserved c"]
        );
        services.topics.clear();
        let unchecked = "Advice services_unchecked Connect's status topic (not found)";
        assert_eq!(told(&services), ["Warning iceberg_unserved a,c", unchecked]);
    }

    #[test]
    fn gaps_and_damaged_files_are_named_and_dead_letters_only_once() {
        let task = |name: &str, offsets: &str| {
            let gaps = format!(r#"{{"count":1,"offsets":{{{offsets}}},"first":[]}}"#);
            format!(r#"status-task-{name}={{"state":"PAUSED","details":{{"gaps":{gaps}}}}}"#)
        };
        let records = [
            task("iceberg-a-0", r#""retention":5,"topic_deleted":0"#),
            task("iceberg-a-1", r#""retention":4"#),
            task("iceberg-b-0", r#""dead_letter":1"#),
            task("iceberg-c-0", r#""dead_letter":1"#),
            task("iceberg-gone-0", r#""retention":1"#),
            r#"status-task-iceberg-d-0={"details":{"gaps":null,"damaged_files":2}}"#.to_owned(),
        ];
        let mut services = services("c/connect/Stable", &[("connect-status", &records.join(" "))]);
        services.tables.topics = ["a", "b", "c", "d"].map(str::to_owned).into();
        services.tables.with_dead_letters = vec!["b".to_owned()];
        assert_eq!(
            told(&services),
            [
                "Warning iceberg_dead_letters b",
                "Warning iceberg_gaps a (retention and topic_deleted),c (dead_letter)",
                "Warning iceberg_damaged d"
            ]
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
