//! Chooses the broker for a request, and updates the cached metadata from responses.

use super::{Brokers, Link, Peer};
use crate::core::{
    Address, AdminError, Broker, BrokerAddress, CallError, Cluster, Destination, Disposition,
    MetadataRequestFor, Route, Unroutable, coordinator_requests, coordinators_found,
    metadata_request, suspect,
};
use headwater_protocol::Request;
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// How long the client waits for an alternative broker to respond before it falls back to its usual broker, in ms.
const OTHER_BROKER_MS_MAX: u64 = 500;

/// Requests metadata from any broker, and caches the result.
///
/// # Errors
/// When no broker can be reached, or none answers.
pub async fn refresh<B: Brokers>(
    brokers: &B,
    topics: &MetadataRequestFor,
) -> Result<(), CallError> {
    let connection = metadata_connection(brokers).await?;
    let version = connection.version::<MetadataRequest>()?;
    // Before version 4, a request for a deleted topic may create it again.
    let sweep = if version >= 4 { sweep_topics(brokers, topics) } else { None };
    let request = metadata_request(sweep.as_ref().unwrap_or(topics), version);
    let response = connection.call(&request, version, brokers.config().request_timeout).await?;
    if response.error_code == ErrorCode::RebootstrapRequired.code() {
        brokers.rebootstrap();
        return Err(CallError::Rebootstrap { broker: connection.broker().clone() });
    }
    update_metadata(brokers, |cluster| match topics {
        MetadataRequestFor::AllTopics => cluster.after_all_topics(&response),
        MetadataRequestFor::NoTopics
        | MetadataRequestFor::Topics(_)
        | MetadataRequestFor::TopicsToWrite(_) => cluster.after_some_topics(&response),
    });
    brokers.forget_gone_brokers();
    Ok(())
}

/// If a sweep is due, returns a request that also names cached topics. Its response turns each deleted topic into
/// an error, which expires. Existing topics never expire, because a consumer that shares the cache may rely on them.
fn sweep_topics<B: Brokers>(
    brokers: &B,
    topics: &MetadataRequestFor,
) -> Option<MetadataRequestFor> {
    // `TopicsToWrite` would create the deleted topics again.
    let MetadataRequestFor::Topics(wanted) = topics else { return None };
    let (now_ms, mut request) = (brokers.now_ms(), None);
    brokers.update_cluster(|cluster| {
        let (next, mut names) = cluster.sweep_topics(now_ms)?;
        names.extend(wanted.iter().cloned());
        request = Some(MetadataRequestFor::Topics(names.into_iter().collect()));
        Some(next)
    });
    request
}

/// Looks up the coordinators of `groups` at any broker, and caches the result.
///
/// # Errors
/// If no broker can be reached, or none responds. A group without a coordinator is not an error here: the cached
/// metadata records that.
pub async fn find_coordinators<B: Brokers>(
    brokers: &B,
    groups: &[String],
) -> Result<(), CallError> {
    let connection = metadata_connection(brokers).await?;
    let version = connection.version::<FindCoordinatorRequest>()?;
    let timeout = brokers.config().request_timeout;
    let mut found = Vec::with_capacity(groups.len());
    for request in coordinator_requests(groups, version) {
        let response = connection.call(&request, version, timeout).await?;
        found.extend(coordinators_found(&request, &response));
    }
    let now_ms = brokers.now_ms();
    brokers.update_cluster(|cluster| cluster.without_old_coordinators(now_ms));
    // Each update copies the cache, so apply all responses together.
    update_metadata(brokers, |cluster| cluster.after_coordinators(found));
    Ok(())
}

/// Applies a response to the cached metadata, and records whether it changed anything.
fn update_metadata<B: Brokers>(brokers: &B, change: impl FnOnce(&Cluster) -> Cluster) {
    let mut is_news = false;
    brokers.update_cluster(|cluster| {
        let next = change(cluster);
        is_news = next != *cluster;
        Some(next)
    });
    let now_ms = brokers.now_ms();
    brokers.with_repeats(|repeats| repeats.note(is_news, now_ms));
}

/// Chooses the broker for a metadata request. If responses keep leaving the cached metadata unchanged, it occasionally
/// tries a different broker than usual. See [`Repeats`](crate::core::Repeats).
async fn metadata_connection<B: Brokers>(brokers: &B) -> Result<B::Link, CallError> {
    let usual = any_connection(brokers).await?;
    let now_ms = brokers.now_ms();
    let turn = brokers.with_repeats(|repeats| {
        repeats.avoid(usual.broker().id, now_ms).or_else(|| repeats.take_turn(now_ms))
    });
    Ok(alternative_connection(brokers, &usual, turn).await.unwrap_or(usual))
}

/// Returns a connection to any broker. A broker that is suspected of being isolated from its cluster is avoided, if an
/// alternative responds.
async fn unsuspected_connection<B: Brokers>(brokers: &B) -> Result<B::Link, CallError> {
    let usual = any_connection(brokers).await?;
    let now_ms = brokers.now_ms();
    let turn = brokers.with_repeats(|repeats| repeats.avoid(usual.broker().id, now_ms));
    Ok(alternative_connection(brokers, &usual, turn).await.unwrap_or(usual))
}

/// Marks a broker as possibly isolated from the other nodes. Later requests that may go to any broker avoid it.
pub fn mark_suspect<B: Brokers>(brokers: &B, broker: &Broker) {
    let now_ms = brokers.now_ms();
    brokers.with_repeats(|repeats| repeats.mark_suspect(broker.id, now_ms));
}

/// Calls `mark_suspect` for the broker named in `error`, if the error suggests that this broker is isolated from its
/// cluster.
pub fn mark_suspect_after<B: Brokers>(brokers: &B, error: &AdminError) {
    if let Some(broker) = suspect(error) {
        mark_suspect(brokers, broker);
    }
}

/// Connects to a broker other than `usual`, chosen round-robin by `turn`. Returns `None` if `turn` is `None`, or if
/// that broker does not respond in time.
async fn alternative_connection<B: Brokers>(
    brokers: &B,
    usual: &B::Link,
    turn: Option<usize>,
) -> Option<B::Link> {
    let (turn, now_ms) = (turn?, brokers.now_ms());
    let (cluster, repeats) = (brokers.cluster(), brokers.with_repeats(|repeats| *repeats));
    let known = cluster.brokers().filter(|broker| !repeats.is_suspect(Some(broker.id), now_ms));
    let known = known.map(|broker| (broker.id, address_of(broker)));
    let others: Vec<_> =
        known.filter(|(_, address)| address.to_string() != usual.broker().address).collect();
    let (id, address) = others.get(turn.checked_rem(others.len())?)?;
    let mut probing = pin!(probe(brokers, *id, address));
    let mut time = pin!(brokers.sleep_until(now_ms.saturating_add(OTHER_BROKER_MS_MAX)));
    let other = poll_fn(|cx| match probing.as_mut().poll(cx) {
        Poll::Ready(answering) => Poll::Ready(answering.ok()),
        Poll::Pending => time.as_mut().poll(cx).map(|()| None),
    });
    other.await
}

/// Connects to a broker, and checks that it responds. An open connection proves nothing, because its broker may be
/// frozen.
async fn probe<B: Brokers>(
    brokers: &B,
    id: BrokerId,
    address: &Address,
) -> Result<B::Link, CallError> {
    let connection = brokers.open(Peer::Broker(id), address).await?;
    let version = connection.version::<MetadataRequest>()?;
    let request = metadata_request(&MetadataRequestFor::NoTopics, version);
    connection.call(&request, version, brokers.config().request_timeout).await?;
    Ok(connection)
}

/// A connection to the broker that a request must go to. Refreshes the metadata if the cache has no route.
///
/// # Errors
/// If the destination has no broker, or connecting fails.
pub async fn connection_to<B: Brokers>(
    brokers: &B,
    destination: &Destination,
) -> Result<B::Link, CallError> {
    if let Ok(route) = brokers.cluster().route(destination) {
        return connection(brokers, route).await;
    }
    match destination {
        Destination::Leader { topic, .. } => {
            refresh(brokers, &MetadataRequestFor::Topics(vec![topic.clone()])).await?;
        }
        Destination::Coordinator { group } => {
            find_coordinators(brokers, std::slice::from_ref(group)).await?;
        }
        Destination::AnyBroker | Destination::Controller | Destination::Broker(_) => {
            refresh(brokers, &MetadataRequestFor::NoTopics).await?;
        }
    }
    let route = brokers.cluster().route(destination)?;
    connection(brokers, route).await
}

/// Sends one request in the highest common version, and waits for its response. Does not retry.
///
/// # Errors
/// The first error that occurs.
pub async fn call<B: Brokers, R: Request + Sync>(
    brokers: &B,
    destination: &Destination,
    request: &R,
) -> Result<R::Response, CallError> {
    let connection = connection_to(brokers, destination).await?;
    let version = connection.version::<R>()?;
    connection.call(request, version, brokers.config().request_timeout).await
}

/// A connection to the broker that `route` selects.
///
/// # Errors
/// If no connection can be opened.
pub async fn connection<B: Brokers>(brokers: &B, route: Route) -> Result<B::Link, CallError> {
    match route {
        Route::Broker(id) => broker(brokers, id).await,
        Route::AnyBroker => unsuspected_connection(brokers).await,
    }
}

async fn broker<B: Brokers>(brokers: &B, id: BrokerId) -> Result<B::Link, CallError> {
    let known = brokers.cluster().broker(id).map(|known| address_of(known));
    let address = known.ok_or(Unroutable::UnknownBroker { broker: id })?;
    brokers.open(Peer::Broker(id), &address).await
}

/// A connection to any broker. Prefers one that is open.
async fn any_connection<B: Brokers>(brokers: &B) -> Result<B::Link, CallError> {
    if let Some(connection) = brokers.connected() {
        return Ok(connection);
    }
    let result = connect_to_any(brokers).await;
    let now_ms = brokers.now_ms();
    brokers.with_repeats(|repeats| repeats.note_attempt(None, now_ms));
    result
}

/// The known brokers, then the bootstrap servers. A broker may also be a bootstrap server, but each address appears once.
fn candidates<B: Brokers>(brokers: &B) -> Vec<(Peer, Address)> {
    let cluster = brokers.cluster();
    let known = cluster.brokers().map(|broker| (Peer::Broker(broker.id), address_of(broker)));
    // Start at a random broker, so that the clients of a cluster do not all contact the same one first.
    let mut candidates: Vec<_> = known.collect();
    if !candidates.is_empty() {
        let first = brokers.seed() % u64::try_from(candidates.len()).unwrap_or(1);
        candidates.rotate_left(usize::try_from(first).unwrap_or(0));
    }
    let bootstrap = brokers.config().bootstrap.iter().enumerate();
    candidates.extend(bootstrap.map(|(at, address)| (Peer::Bootstrap(at), address.clone())));
    let mut seen = BTreeSet::new();
    candidates.retain(|(_, address)| seen.insert(address.clone()));
    candidates
}

/// Tries each candidate once. It starts behind one that has left an earlier call without an answer.
async fn connect_to_any<B: Brokers>(brokers: &B) -> Result<B::Link, CallError> {
    let mut candidates: Vec<_> = candidates(brokers).into_iter().enumerate().collect();
    let now_ms = brokers.now_ms();
    let first = brokers.with_repeats(|repeats| repeats.first_candidate(now_ms));
    let first = first.checked_rem(candidates.len()).unwrap_or(0);
    candidates.rotate_left(first);
    let mut tried = BTreeMap::new();
    let (mut spoke, mut strange) = (None, None);
    for (position, (peer, address)) in candidates {
        let now_ms = brokers.now_ms();
        brokers.with_repeats(|repeats| repeats.note_attempt(Some(position), now_ms));
        match brokers.open(peer, &address).await {
            Ok(connection) => return Ok(connection),
            Err(CallError::Connect { broker, reason }) => {
                tried.insert(address, format!("{broker}: {reason}"));
            }
            // The peer accepted the connection and then dropped it. It may be stopping, or be a proxy for a broker that
            // is gone, so try the others.
            Err(error) if error.disposition() == Disposition::Retriable => {
                tried.insert(address, error.to_string());
                spoke.get_or_insert(error);
            }
            // The peer is reachable but fails with a non-retriable error. Keep that error to return if all candidates
            // fail, because it is the most informative.
            Err(error) => {
                tried.insert(address, error.to_string());
                strange.get_or_insert(error);
            }
        }
    }
    if let Some(error) = strange.or(spoke) {
        return Err(error);
    }
    if tried.is_empty() {
        return Err(Unroutable::NoBroker.into());
    }
    let reasons: Vec<_> = tried.into_values().collect();
    Err(CallError::NoBootstrap { reasons: reasons.join("; ") })
}

fn address_of(broker: &BrokerAddress) -> Address {
    Address { host: broker.host.clone(), port: broker.port }
}
