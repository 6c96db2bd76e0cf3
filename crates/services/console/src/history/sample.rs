//! One look at all topics and groups. Each broker gets a few requests, however many there are of both.

use super::groups::{self, GroupSample};
use super::topics::{self, TopicSample};
use super::{Lag, SPAN_MIN, tails};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use futures_util::future::join_all;
use headwater_client::acl::Operation;
use headwater_client::protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use headwater_client::{AdminClient, BrokerId, Destination};
use headwater_http::{Permissions, Resource};
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::groups::GroupKind;
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout};

const NO_COORDINATOR: &str =
    "Some groups may be missing, because a partition of __consumer_offsets has no leader.";

/// The topics and groups that a user may describe.
pub(crate) struct Sample {
    taken: Instant,
    pub topics: BTreeMap<String, TopicSample>,
    pub groups: BTreeMap<String, GroupSample>,
    /// A sentence for each broker whose numbers are missing.
    pub gaps: Vec<String>,
    /// Whether groups may be missing, because a coordinator has not answered or has just moved.
    pub(super) may_lack_groups: bool,
}

/// The topics without the numbers of their logs. They take one request.
pub(super) async fn outline(session: &Session) -> Outcome<BTreeMap<String, TopicSample>> {
    let (mut metadata, permissions) =
        tokio::try_join!(all_topics(&session.admin), session.permissions())?;
    keep_permitted(&mut metadata, &permissions);
    Ok(topics::listed(&metadata, &session.config.service_topics))
}

fn keep_permitted(metadata: &mut MetadataResponse, permissions: &Permissions) {
    let allows = |name: &str| permissions.allows(Operation::Describe, Resource::Topic(name));
    metadata.topics.retain(|topic| topic.name.as_deref().is_some_and(allows));
}

fn lacks_coordinator(metadata: &MetadataResponse) -> bool {
    let topic = metadata.topics.iter().find(|it| it.name.as_deref() == Some("__consumer_offsets"));
    topic.is_some_and(|topic| topic.partitions.iter().any(|it| it.leader_id < 0))
}

async fn all_topics(admin: &AdminClient) -> Outcome<MetadataResponse> {
    let request =
        MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
    soon(admin.client().call(&Destination::AnyBroker, &request)).await
}

impl Sample {
    /// Asks the cluster. The rates cover the time since `base`.
    pub(super) async fn take(
        session: &Session,
        admin: &AdminClient,
        base: Option<&Sample>,
    ) -> Outcome<Sample> {
        let (metadata, has_sizes) = tokio::join!(
            all_topics(admin),
            // A refused request every few seconds would fill the broker's log of denials.
            soon(session.may_on_cluster(Operation::Describe)),
        );
        let (mut metadata, has_sizes) = (metadata?, has_sizes.unwrap_or(false));
        admin.client().update_cluster(|cluster| Some(cluster.after_all_topics(&metadata)));
        let gaps = Vec::from_iter(lacks_coordinator(&metadata).then(|| NO_COORDINATOR.to_owned()));
        let permissions = session.permissions().await?;
        keep_permitted(&mut metadata, &permissions);

        let (taken, metadata) = (Instant::now(), &metadata);
        let ask = |broker: BrokerId| async move {
            let logs = topics::ask(admin, broker, metadata, has_sizes);
            (broker, tokio::join!(logs, groups::ask(admin, broker)))
        };
        let answers = join_all(metadata.brokers.iter().map(|it| ask(BrokerId(it.node_id)))).await;

        // The topics of a Connect cluster are often named after its group.
        let mut of_services = session.config.service_topics.clone();
        for (name, group) in base.iter().flat_map(|base| &base.groups) {
            if group.service == Some(GroupKind::ConnectWorkers) {
                of_services.add_connect_group(name);
            }
        }
        let topics = topics::listed(metadata, &of_services);
        let mut sample =
            Sample { taken, topics, groups: BTreeMap::new(), gaps, may_lack_groups: false };
        let mut found = Vec::new();
        for (broker, (logs, groups)) in answers {
            let logs = logs.map(|logs| logs.add_to(&mut sample.topics));
            if let Err(failure) = groups.map(|groups| found.extend(groups)).and(logs) {
                let reason = failure.message;
                sample.gaps.push(format!("Data from broker {broker} is missing: {reason}"));
            }
        }
        tails::read(admin, &mut sample.topics, base).await;
        let found = found.into_iter().filter_map(|group| group.permitted(&permissions));
        sample.groups = found.map(|group| group.measured(&sample.topics, base)).collect();
        sample.may_lack_groups = !sample.gaps.is_empty();
        if let Some(base) = base {
            // While a group moves, both its coordinators may omit it.
            sample.may_lack_groups |= base.groups.iter().any(|(name, old)| {
                (old.lag.is_partial || old.lag.value() > Some(0))
                    && !sample.groups.contains_key(name)
            });
            sample.add_rates(base);
        }
        Ok(sample)
    }

    /// The records a second that all topics get, except the internal ones.
    pub fn rate(&self) -> Option<f64> {
        let topics = self.topics.values().filter(|topic| !topic.internal);
        if topics.clone().any(|topic| topic.lacks_rate) {
            return None;
        }
        topics.filter_map(|topic| topic.rate).reduce(|sum, rate| sum + rate)
    }

    /// The lag of all groups, unless a part of it is unknown.
    pub fn lag(&self) -> Option<i64> {
        let sum = Lag::sum(self.groups.values().map(|group| group.lag));
        (!sum.is_partial && !self.may_lack_groups).then(|| sum.value().unwrap_or(0))
    }

    /// `None` if the time is too short for a rate.
    pub(super) fn seconds_since(&self, base: &Sample) -> Option<f64> {
        let span = self.taken.duration_since(base.taken);
        (span >= SPAN_MIN).then_some(span.as_secs_f64())
    }

    fn add_rates(&mut self, base: &Sample) {
        let seconds = self.seconds_since(base);
        for (name, topic) in &mut self.topics {
            if let Some(old) = base.topics.get(name) {
                topic.add_rate(old, seconds);
            }
        }
        for (name, group) in &mut self.groups {
            if let Some(old) = base.groups.get(name) {
                group.add_rates(old, seconds, &self.topics);
            }
        }
    }
}

/// Gives up early, because the next sample asks again anyway.
pub(super) async fn soon<T, E: Into<Failure>>(
    call: impl Future<Output = Result<T, E>>,
) -> Outcome<T> {
    match timeout(PROBE_TIMEOUT, call).await {
        Ok(outcome) => outcome.map_err(Into::into),
        Err(_) => {
            let seconds = PROBE_TIMEOUT.as_secs();
            Err(Failure::unavailable(format!(
                "The cluster did not answer within {seconds} seconds"
            ))
            .remedy("Check that the brokers are running, and that the console can reach them."))
        }
    }
}
