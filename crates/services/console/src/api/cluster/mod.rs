//! The calls about the cluster as a whole: its health, its brokers, and the moves of replicas.
//!
//! People open these pages while nodes are down, so each call has a time limit and connections of its own.

mod balancer;
mod brokers;
mod elections;
mod health;
mod iceberg;
mod mirrors;
mod moves;
mod overview;
mod reassign;
mod recent;
mod rules;
mod services;
mod transactions;

use crate::calls::Calls;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::acl::Operation;
use headwater_client::protocol::types::hidden;
use headwater_client::{AdminClient, AdminError, Subject};
use headwater_http::{Permissions, Resource};
use headwater_operations::{Error, Selection};
use recent::Recent;
use std::time::Duration;

/// How long a call waits for an answer that needs no work of the cluster.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The same for a look at all partitions. The HTTP server would end the request soon after.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(80);

/// The work of one session that outlasts a call.
#[derive(Default)]
pub(crate) struct Work {
    drains: moves::Drains,
    health: Recent<health::Health>,
    hanging: Recent<transactions::Hanging>,
}

pub(super) fn add(calls: &mut Calls) {
    balancer::add(calls);
    brokers::add(calls);
    elections::add(calls);
    health::add(calls);
    iceberg::add(calls);
    mirrors::add(calls);
    moves::add(calls);
    overview::add(calls);
    reassign::add(calls);
    rules::add(calls);
    transactions::add(calls);
}

/// A request that waits for a dead controller would hold up all later ones on the session's connections.
fn own_admin(session: &Session) -> AdminClient {
    AdminClient::on(session.admin.client().with_own_connections())
}

/// Some partitions of a topic that the user may see, or all partitions of the cluster.
async fn selection(
    session: &Session,
    topic: Option<&str>,
    partitions: Vec<i32>,
) -> Outcome<Selection> {
    match topic {
        Some(topic) => {
            session.need(Operation::Describe, Resource::Topic(topic)).await?;
            Ok(Selection::topics(vec![topic.to_owned()]).partitions(partitions))
        }
        None if partitions.is_empty() => Ok(Selection::default()),
        None => Err(Failure::bad("Choose a topic for these partitions")),
    }
}

/// The failure of work on all topics, without the name of a topic that the user may not describe.
fn shown_failure(error: Error, permissions: &Permissions) -> Failure {
    let topic = match &error {
        Error::TooFewBrokers { partition, .. } | Error::NotMoved(partition) => {
            Some(partition.topic.clone())
        }
        Error::Admin(AdminError::Refused(refusal)) => match &refusal.subject {
            Subject::Topic(topic) | Subject::Partition { topic, .. } => Some(topic.clone()),
            _ => None,
        },
        _ => None,
    };
    let failure = Failure::from(error);
    match topic {
        Some(topic) if !permissions.allows(Operation::Describe, Resource::Topic(&topic)) => {
            let shown = |word: &str| (word == topic).then(|| hidden::NAMELESS.to_owned());
            Failure::new(failure.status, hidden::redact(&failure.message, shown))
        }
        _ => failure,
    }
}

/// Gives up after `limit`. The `peer` is the node that then counts as silent.
async fn within<T, E: Into<Failure>>(
    limit: Duration,
    peer: &str,
    work: impl Future<Output = Result<T, E>>,
) -> Outcome<T> {
    let silent = |_| {
        Failure::unavailable(format!("No {peer} answered within {} seconds", limit.as_secs()))
            .remedy("Start the nodes that are down. `headwater cluster health` names them.")
    };
    tokio::time::timeout(limit, work).await.map_err(silent)?.map_err(Into::into)
}
