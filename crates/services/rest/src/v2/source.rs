//! The topics of a consumer instance, within the permissions of its owner.
//!
//! A group may give a member partitions that it has not subscribed to, and a member keeps its old partitions until a
//! rebalance. So the proxy checks each batch and each commit, and not only the subscription.

use super::instances::Instance;
use crate::call::Call;
use crate::caller::Caller;
use crate::limits::TOPIC_WAIT;
use crate::refusal::Outcome;
use headwater_consumer::internal::core;
use headwater_consumer::{Batch, CommittedOffset, Committing, Consumer, StartAt, TopicPartition};
use headwater_http::{Operation, Resource};
use std::time::Duration;
use tokio::time::{Instant, timeout};

pub(super) enum Source {
    Nothing,
    /// A subscription to an empty list. It gives no records, and any other source may follow it.
    NoTopics,
    Topics(Vec<String>),
    Pattern(Pattern),
    Partitions,
}

impl Source {
    /// Whether a subscription has no readable topic. The consumer is then outside its group, and must not poll.
    pub fn is_idle(&self) -> bool {
        match self {
            Self::Pattern(it) => it.subscribed.as_ref().is_some_and(Vec::is_empty),
            other => matches!(other, Self::NoTopics),
        }
    }
}

/// Under ACLs the proxy matches a pattern itself, because its consumer sees all topics.
pub(super) struct Pattern {
    regex: core::Pattern,
    /// The matching topics, readable or not, and the time of their listing.
    listed: Option<(Instant, Vec<String>)>,
    /// The consumer's subscription. It is `None` while the consumer has the pattern itself.
    subscribed: Option<Vec<String>>,
}

impl Pattern {
    pub async fn subscribe(call: &Call, consumer: &mut Consumer, text: &str) -> Outcome<Self> {
        let mut pattern = Self { regex: core::Pattern::new(text)?, listed: None, subscribed: None };
        match call.caller.is_enforced() {
            true => pattern.follow(call, consumer).await?,
            false => consumer.subscribe_pattern(text)?,
        }
        Ok(pattern)
    }

    /// Subscribes to the matching topics that the caller may read now.
    async fn follow(&mut self, call: &Call, consumer: &mut Consumer) -> Outcome<()> {
        let age_max = call.shared.config.consumer.1.settings.metadata_age_max_ms;
        let admin = &call.shared.admin;
        let topics = match &self.listed {
            None => Some(admin.list_topics().await?),
            Some((at, _)) if at.elapsed() < Duration::from_millis(age_max) => None,
            // After a failure the old list stays until the next attempt.
            Some(_) => timeout(TOPIC_WAIT, admin.list_topics()).await.ok().and_then(Result::ok),
        };
        if let Some(topics) = topics {
            let names = topics.into_iter().filter(|it| !it.internal).map(|it| it.name);
            let mut names: Vec<_> = names.filter(|it| self.regex.matches(it)).collect();
            names.sort();
            self.listed = Some((Instant::now(), names));
        }
        let matching = self.listed.iter().flat_map(|(_, names)| names);
        let readable: Vec<_> = matching.filter(|it| call.caller.may_read(it)).cloned().collect();
        if self.subscribed.as_ref() != Some(&readable) {
            match readable.is_empty() {
                true => consumer.unsubscribe(),
                false => consumer.subscribe(readable.iter().map(String::as_str))?,
            }
            self.subscribed = Some(readable);
        }
        Ok(())
    }
}

impl Instance {
    /// Denies a caller who may not read the group, or a topic that the instance has by name.
    pub fn authorize(&self, call: &Call) -> Outcome<()> {
        call.caller.need(Operation::Read, Resource::Group(call.name("group")))?;
        match &self.source {
            Source::Topics(topics) => call.caller.need_to_read(topics),
            Source::Partitions => {
                call.caller.need_to_read(self.consumer.assignment().into_keys().map(|it| it.topic))
            }
            Source::Nothing | Source::NoTopics | Source::Pattern(_) => Ok(()),
        }
    }

    /// Adapts the consumer to the caller's current permissions.
    pub async fn follow_permissions(&mut self, call: &Call) -> Outcome<()> {
        self.paused.retain(|partition| {
            let may_read = call.caller.may_read(&partition.topic);
            if may_read {
                // It may have gone to another member.
                let _ = self.consumer.resume(partition);
            }
            !may_read
        });
        match &mut self.source {
            Source::Pattern(it) if call.caller.is_enforced() || it.subscribed.is_some() => {
                it.follow(call, &mut self.consumer).await
            }
            _ => Ok(()),
        }
    }

    /// Gives a batch back to the consumer, and pauses its partition until the caller may read it.
    pub fn withhold(&mut self, batch: &Batch) {
        let partition = batch.source();
        // Both calls fail only if the partition has gone to another member.
        if let Some(first) = batch.first() {
            let _ = self.consumer.seek(partition, StartAt::Offset(first.offset()));
        }
        let _ = self.consumer.pause(partition);
        self.paused.insert(partition.clone());
    }

    pub fn readable_partitions(&self, caller: &Caller) -> Vec<TopicPartition> {
        self.consumer.assignment().into_keys().filter(|it| caller.may_read(&it.topic)).collect()
    }

    /// Commits the delivered records of the topics that the caller may read.
    pub fn commit(&mut self, caller: &Caller) -> Committing {
        let positions = self.consumer.assignment();
        if positions.keys().all(|it| caller.may_read(&it.topic)) {
            return self.consumer.commit();
        }
        let readable = positions.into_iter().filter(|(at, _)| caller.may_read(&at.topic));
        self.consumer.commit_offsets(readable.filter_map(|(at, next)| {
            Some((at, CommittedOffset { offset: next?, leader_epoch: -1, metadata: String::new() }))
        }))
    }
}
