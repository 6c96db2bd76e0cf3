//! Keeps a mirror within the cluster that its settings name.
//!
//! A cluster that was restored from a backup has its original's id, and may still list the original's brokers. So the id
//! does not show that a listed broker belongs to the source. But the two clusters name different addresses for the
//! restored brokers. The reference is the first answer of a new client, because that comes from `bootstrap.servers`.
//!
//! A listener may advertise the address of another listener, whose answers then name other addresses for all brokers. Such
//! an answer lacks the address at which it was obtained, so it differs from the answer of an original.
//!
//! A copy that advertises its original's addresses agrees with it. Only Headwater's brokers reveal that, because they
//! identify their process.

use headwater_client::internal::calls::InFlightCalls;
use headwater_client::internal::core::metadata_request;
use headwater_client::{
    Advice, Answers, CallError, Client, Connection, Destination, MetadataRequestFor, Operation,
    Refusal, Route, Subject,
};
use headwater_protocol::Request;
use headwater_protocol::extension::mirror::{PROCESS_TAG, action};
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::time::Duration;

/// A broker that is silent for so long is asked again by the next check.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The brokers' addresses. One answer has one for each broker.
#[derive(Default)]
pub(crate) struct Addresses(BTreeMap<BrokerId, BTreeSet<String>>);

impl Addresses {
    fn new(all: impl Iterator<Item = (BrokerId, String)>) -> Self {
        Self(all.map(|(id, address)| (id, [address].into())).collect())
    }

    /// Those in the client's cached metadata.
    pub fn of(client: &Client) -> Self {
        let cluster = client.cluster();
        Self::new(cluster.brokers().map(|one| (one.id, format!("{}:{}", one.host, one.port))))
    }

    /// Fails if `other` has another address for one of these brokers. Otherwise it adds the new brokers.
    pub fn merge(&mut self, other: Self) -> Result<(), String> {
        self.check(&other)?;
        self.add(other);
        Ok(())
    }

    /// Checks the answer that `broker` has given at its known address. It adds the addresses of another listener.
    pub fn check_answer(&mut self, broker: BrokerId, answer: Self) -> Result<(), String> {
        let lacks = |known: &BTreeSet<String>| answer.0.values().all(|it| it.is_disjoint(known));
        if answer.0.contains_key(&broker) && self.0.get(&broker).is_some_and(lacks) {
            self.add(answer);
            return Ok(());
        }
        self.check(&answer)
    }

    fn check(&self, other: &Self) -> Result<(), String> {
        for (id, known) in &self.0 {
            let unknown = other.0.get(id).and_then(|theirs| theirs.difference(known).next());
            if let Some((first, second)) = known.first().zip(unknown) {
                return Err(format!(
                    "its brokers name both {first} and {second} for broker {id}. Unless that broker has just \
                     moved, these are a cluster and its copy. Correct the advertised.listeners of the copy"
                ));
            }
        }
        Ok(())
    }

    fn add(&mut self, other: Self) {
        for (id, addresses) in other.0 {
            self.0.entry(id).or_default().extend(addresses);
        }
    }
}

/// One broker's description of its cluster.
pub(crate) struct Identity {
    pub cluster_id: String,
    pub addresses: Addresses,
}

/// Opens a connection, and asks its broker.
pub(crate) async fn connect(
    client: &Client,
    broker: BrokerId,
) -> Result<(Connection, Identity), CallError> {
    identify(client, client.connection(Route::Broker(broker)).await?).await
}

pub(crate) async fn identify(
    client: &Client,
    connection: Connection,
) -> Result<(Connection, Identity), CallError> {
    let version = connection.version::<MetadataRequest>()?;
    let request = metadata_request(&MetadataRequestFor::NoTopics, version);
    let response = connection.call(&request, version, client.config().request_timeout).await?;
    let brokers = response.brokers.iter();
    let addresses =
        brokers.map(|one| (BrokerId(one.node_id), format!("{}:{}", one.host, one.port)));
    let identity = Identity {
        addresses: Addresses::new(addresses),
        cluster_id: response.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default(),
    };
    Ok((connection, identity))
}

/// The brokers that one client has met. After a failed check, the caller must drop both.
#[derive(Default)]
pub(crate) struct KnownBrokers {
    addresses: Addresses,
    agreed: BTreeSet<BrokerId>,
    has_begun: bool,
}

impl KnownBrokers {
    /// Asks each listed broker that has not agreed with the earlier answers yet.
    pub async fn check(&mut self, client: &Client) -> Result<(), String> {
        if !self.has_begun {
            check_bootstrap_broker(client).await?;
            self.has_begun = true;
        }
        self.addresses.merge(Addresses::of(client))?;
        client.refresh(&MetadataRequestFor::NoTopics).await.map_err(|error| error.to_string())?;
        let listed = Addresses::of(client);
        let new = listed.0.keys().filter(|id| !self.agreed.contains(id));
        let mut calls: InFlightCalls<Option<(BrokerId, Identity)>> = InFlightCalls::default();
        for &id in new {
            let client = client.with_own_connections();
            calls.push(async move {
                let answer = tokio::time::timeout(ANSWER_TIMEOUT, connect(&client, id)).await;
                Some((id, answer.ok()?.ok()?.1))
            });
        }
        self.addresses.merge(listed)?;
        while !calls.is_empty() {
            let Some((id, theirs)) = poll_fn(|context| calls.poll_next(context)).await else {
                continue;
            };
            // A broker that is still starting names no broker.
            if !theirs.addresses.0.is_empty() {
                self.addresses.check_answer(id, theirs.addresses)?;
                self.agreed.insert(id);
            }
        }
        Ok(())
    }
}

/// Fails if the broker that a new client has reached advertises the address of another process with its id.
async fn check_bootstrap_broker(client: &Client) -> Result<(), String> {
    let describe = |error: CallError| error.to_string();
    let first = process_at(client, Route::AnyBroker).await.map_err(describe)?;
    let Some(first @ Process::Known { id, .. }) = first else { return Ok(()) };
    client.refresh(&MetadataRequestFor::NoTopics).await.map_err(describe)?;
    let own = client.with_own_connections();
    match tokio::time::timeout(ANSWER_TIMEOUT, process_at(&own, Route::Broker(id))).await {
        Ok(Ok(Some(second))) if second.is_original_of(first) => Err(format!(
            "broker {id} at bootstrap.servers advertises {}, where another broker answers. Unless it has just \
             restarted, these are a cluster and its copy. Correct the advertised.listeners of the copy",
            String::from_iter(Addresses::of(client).0.remove(&id).unwrap_or_default())
        )),
        _ => Ok(()),
    }
}

/// The process of a Headwater broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Process {
    Known {
        id: BrokerId,
        checksum: u32,
    },
    /// An older release does not identify it.
    Unknown,
}

impl Process {
    /// Whether this answer at the advertised address of `copy` shows a second process of that broker. Another id shows
    /// only that the brokers share an address, as behind a load balancer.
    fn is_original_of(self, copy: Self) -> bool {
        match (self, copy) {
            (Self::Known { id, .. }, Self::Known { id: other, .. }) if id != other => false,
            _ => self != copy,
        }
    }
}

/// Gives `None` for Apache Kafka, and for a proxy that hides Headwater's requests.
async fn process_at(client: &Client, route: Route) -> Result<Option<Process>, CallError> {
    let connection = client.connection(route).await?;
    let Ok(version) = connection.version::<MirrorRequest>() else { return Ok(None) };
    let request = MirrorRequest { action: action::DESCRIBE_TOPICS, ..Default::default() };
    let response = connection.call(&request, version, client.config().request_timeout).await?;
    let known = response.unknown_tagged_fields.get(PROCESS_TAG).and_then(|tag| {
        let (id, rest) = tag.split_first_chunk()?;
        let checksum = u32::from_be_bytes(*rest.first_chunk()?);
        Some(Process::Known { id: BrokerId(i32::from_be_bytes(*id)), checksum })
    });
    Ok(Some(known.unwrap_or(Process::Unknown)))
}

/// Sends an operation to a connected broker. For a new client, that is one of `bootstrap.servers`.
pub(crate) struct AtConnected<O>(pub O);

impl<O: Operation> Operation for AtConnected<O> {
    type Key = O::Key;
    type Value = O::Value;
    type Request = O::Request;

    fn keys(&self) -> Vec<O::Key> {
        self.0.keys()
    }

    fn subject(&self, key: &O::Key) -> Subject {
        self.0.subject(key)
    }

    fn destination(&self, _key: &O::Key) -> Destination {
        Destination::AnyBroker
    }

    fn keys_per_request_max(&self) -> usize {
        self.0.keys_per_request_max()
    }

    fn request(&self, keys: &[O::Key], version: i16) -> Result<O::Request, &'static str> {
        self.0.request(keys, version)
    }

    fn answered(
        &self,
        keys: &[O::Key],
        response: <O::Request as Request>::Response,
        version: i16,
    ) -> Answers<Self> {
        self.0.answered(keys, response, version)
    }

    fn throttle_ms(&self, response: &<O::Request as Request>::Response) -> i32 {
        self.0.throttle_ms(response)
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.0.advice(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(all: &[(i32, &str)]) -> Addresses {
        Addresses::new(all.iter().map(|&(id, address)| (BrokerId(id), address.to_owned())))
    }

    #[test]
    fn brokers_may_come_and_go_but_not_have_two_addresses() {
        let mut copy = named(&[(1, "copy-1:9092"), (2, "main-2:9092")]);
        copy.merge(named(&[(3, "copy-3:9092")])).unwrap();
        let error = copy.merge(named(&[(1, "main-1:9092"), (2, "main-2:9092")])).unwrap_err();
        assert!(error.contains("both copy-1:9092 and main-1:9092 for broker 1"), "{error}");
        copy.check(&named(&[(3, "main-3:9092")])).unwrap_err();
    }

    #[test]
    fn only_an_answer_that_lacks_the_used_address_is_from_another_listener() {
        let first = || named(&[(1, "a:1"), (2, "b:1")]);
        let other_listener = || named(&[(1, "a:2"), (2, "b:2")]);
        let mut known = first();
        known.check_answer(BrokerId(2), other_listener()).unwrap();
        known.merge(other_listener()).unwrap();
        known.merge(first()).unwrap();
        known.merge(named(&[(1, "main:1")])).unwrap_err();
        let originals =
            [&[(1, "main:1"), (2, "b:1")][..], &[(2, "main:1"), (3, "b:1")], &[(1, "main:1")]];
        for original in originals {
            first().check_answer(BrokerId(2), named(original)).unwrap_err();
        }
    }

    #[test]
    fn brokers_may_share_an_advertised_address() {
        let process = |id, checksum| Process::Known { id: BrokerId(id), checksum };
        let answers = [process(1, 7), process(2, 8), process(1, 8), Process::Unknown];
        assert_eq!(answers.map(|it| it.is_original_of(process(1, 7))), [false, false, true, true]);
    }
}
