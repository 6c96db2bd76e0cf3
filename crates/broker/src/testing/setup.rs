//! Creates the topics and group configs that a test needs.
//!
//! The commands go straight to the controller. So they need no credentials, and use up no injected fault.

use super::wait::wait_within;
use super::{NOT_RUNNING, TestBroker, TestResult, must};
use headwater_metadata::command::{
    Command, CommandReply, ConfigChange, ConfigOp, CreateTopics, IncrementalAlterConfigs, NewTopic,
    ResourceChanges,
};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind};
use headwater_types::ErrorCode;
use headwater_types::topics::DELETION_PROTECTION;
use std::sync::Arc;
use tokio::sync::oneshot;

impl TestBroker {
    /// Creates a topic with the default replication factor.
    ///
    /// # Panics
    /// The topic exists, an argument is invalid, or the broker is stopped.
    #[track_caller]
    pub fn create_topic(&self, name: &str, partitions: i32) {
        self.create_topic_with(name, partitions, []);
    }

    /// Creates a topic with its own configs, such as `[("cleanup.policy", "compact")]`.
    ///
    /// # Panics
    /// As [`TestBroker::create_topic`].
    #[track_caller]
    pub fn create_topic_with<'s>(
        &self,
        name: &str,
        partitions: i32,
        configs: impl IntoIterator<Item = (&'s str, &'s str)>,
    ) {
        must(&format!("create topic {name}"), create_topic(self, name, partitions, configs));
    }

    /// Sets one config of a group, such as `share.delivery.count.limit`. The group need not exist yet.
    ///
    /// # Panics
    /// The name or the value is invalid, or the broker is stopped.
    #[track_caller]
    pub fn set_group_config(&self, group: &str, name: &str, value: &str) {
        let outcome = set_group_config(self, group, name, value);
        must(&format!("configure group {group}"), outcome);
    }

    /// Runs a command, and waits until this broker has applied it.
    pub(super) fn submit(&self, command: Command) -> TestResult<()> {
        let shared = self.running_state()?;
        let controller = shared.controller.get().ok_or(NOT_RUNNING)?;
        let (sender, receiver) = oneshot::channel();
        let own = Arc::clone(&shared);
        let reply = move |outcome| own.applier.then(move || drop(sender.send(outcome)));
        controller.submit_to_leader(command, Box::new(reply));
        match wait_within(self.timeout, "the controller", receiver)??? {
            CommandReply::TopicsCreated(results) => {
                Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
            }
            CommandReply::ConfigsAltered(results) => {
                Ok(results.into_iter().try_for_each(|(_, result)| result)?)
            }
            CommandReply::PartitionsReassigned(results) => {
                Ok(results.into_iter().try_for_each(|result| result)?)
            }
            CommandReply::LeadersElected(results) => {
                let mut errors = results.into_iter().filter_map(|(_, result)| result.err());
                Ok(errors.find(|it| it.code != ErrorCode::ElectionNotNeeded).map_or(Ok(()), Err)?)
            }
            other => Err(format!("unexpected reply {other:?}").into()),
        }
    }
}

/// Creates a topic. With -1 partitions it gets `num.partitions`.
pub fn create_topic<'s>(
    broker: &TestBroker,
    name: &str,
    partitions: i32,
    configs: impl IntoIterator<Item = (&'s str, &'s str)>,
) -> TestResult<()> {
    let config = |(name, value): (&str, &str)| (name.to_owned(), Some(value.to_owned()));
    let configs = configs.into_iter().map(config).collect();
    let topic = NewTopic { name: name.to_owned(), partitions, configs, ..NewTopic::default() };
    let create = CreateTopics { topics: vec![topic], validate_only: false };
    broker.submit(Command::CreateTopics(create))
}

/// Sets one config of a group.
pub fn set_group_config(
    broker: &TestBroker,
    group: &str,
    name: &str,
    value: &str,
) -> TestResult<()> {
    let resource = ConfigResource { kind: ConfigResourceKind::Group, name: group.into() };
    set_config(broker, resource, name, value)
}

/// Lifts a topic's own protection from deletion.
pub fn lift_protection(broker: &TestBroker, topic: &str) -> TestResult<()> {
    set_config(broker, ConfigResource::topic(topic), DELETION_PROTECTION, "false")
}

fn set_config(
    broker: &TestBroker,
    resource: ConfigResource,
    name: &str,
    value: &str,
) -> TestResult<()> {
    let change =
        ConfigChange { name: name.to_owned(), op: ConfigOp::Set, value: Some(value.to_owned()) };
    let resources = vec![ResourceChanges { resource, changes: vec![change] }];
    let alter = IncrementalAlterConfigs { resources, validate_only: false };
    broker.submit(Command::IncrementalAlterConfigs(alter))
}
