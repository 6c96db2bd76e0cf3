//! The calls that inspect and repair transactions (KIP-664).

use super::{PartitionKey, text};
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Destination, Refusal, Subject, advice_for};
use headwater_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use headwater_protocol::messages::find_coordinator::{
    FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse,
};
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use headwater_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;

/// Lists the transactional ids that the given brokers coordinate. An id is listed only if it passes all filters.
#[derive(Clone, Debug, Default)]
pub struct ListTransactions {
    /// The brokers to ask.
    pub brokers: Vec<BrokerId>,
    /// Lists only transactions in these states, given by Kafka's names such as `Ongoing`. Empty means all states.
    pub states: Vec<String>,
    /// The producer ids to match. Empty means any.
    pub producers: Vec<ProducerId>,
    /// Lists only the transactional ids whose latest transaction began more than this many ms ago.
    pub older_than_ms: Option<i64>,
    /// If set, only transactional ids that fully match this regular expression are listed.
    pub pattern: Option<String>,
}

/// A transactional id as its coordinator lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// Its current producer id.
    pub producer: ProducerId,
    /// The transaction's state, under the name that Kafka uses.
    pub state: String,
}

impl Operation for ListTransactions {
    type Key = BrokerId;
    type Value = Vec<TransactionListing>;
    type Request = ListTransactionsRequest;

    fn keys(&self) -> Vec<BrokerId> {
        self.brokers.clone()
    }

    fn subject(&self, key: &BrokerId) -> Subject {
        Subject::Broker(*key)
    }

    fn destination(&self, key: &BrokerId) -> Destination {
        Destination::Broker(*key)
    }

    fn request(
        &self,
        _: &[BrokerId],
        version: i16,
    ) -> Result<ListTransactionsRequest, &'static str> {
        if version < 1 && self.older_than_ms.is_some() {
            return Err("listing transactions by their age");
        }
        if version < 2 && self.pattern.is_some() {
            return Err("listing transactions by a pattern");
        }
        Ok(ListTransactionsRequest {
            state_filters: self.states.iter().map(|state| text(state)).collect(),
            producer_id_filters: self.producers.iter().map(|producer| producer.0).collect(),
            duration_filter: self.older_than_ms.unwrap_or(-1),
            transactional_id_pattern: self.pattern.as_deref().map(text),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        keys: &[BrokerId],
        response: ListTransactionsResponse,
        _: i16,
    ) -> Answers<Self> {
        let Some(&broker) = keys.first() else { return Vec::new() };
        let listed = response.transaction_states.iter().map(|one| TransactionListing {
            id: one.transactional_id.to_string(),
            producer: ProducerId(one.producer_id),
            state: one.transaction_state.to_string(),
        });
        vec![key_result(self, broker, response.error_code, None, listed.collect())]
    }
}

/// Finds the coordinators of transactional ids. As a side effect, the cluster creates `__transaction_state` if it does
/// not exist.
#[derive(Clone, Debug, Default)]
pub struct FindTransactionCoordinators {
    /// The transactional ids.
    pub ids: Vec<String>,
}

impl Operation for FindTransactionCoordinators {
    type Key = String;
    type Value = BrokerId;
    type Request = FindCoordinatorRequest;

    fn keys(&self) -> Vec<String> {
        self.ids.clone()
    }

    fn subject(&self, key: &String) -> Subject {
        Subject::TransactionalId(key.clone())
    }

    fn destination(&self, _: &String) -> Destination {
        Destination::AnyBroker
    }

    fn keys_per_request_max(&self) -> usize {
        1
    }

    fn request(
        &self,
        keys: &[String],
        version: i16,
    ) -> Result<FindCoordinatorRequest, &'static str> {
        Ok(crate::core::coordinator::transaction_coordinator_request(
            keys.first().ok_or("a request without an id")?,
            version,
        ))
    }

    fn answered(
        &self,
        keys: &[String],
        response: FindCoordinatorResponse,
        _: i16,
    ) -> Answers<Self> {
        let (code, broker) = match response.coordinators.first() {
            Some(one) => (one.error_code, one.node_id),
            None => (response.error_code, response.node_id),
        };
        keys.iter().map(|id| key_result(self, id.clone(), code, None, BrokerId(broker))).collect()
    }
}

/// Describes transactional ids. Does not retry at a broker that no longer coordinates an id.
#[derive(Clone, Debug, Default)]
pub struct DescribeTransactions {
    /// The transactional ids to describe, each with its transaction coordinator.
    pub coordinators: BTreeMap<String, BrokerId>,
}

/// A transactional id and its newest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The transaction coordinator that returned this description.
    pub coordinator: BrokerId,
    /// Kafka's name of the state.
    pub state: String,
    /// The current producer id.
    pub producer: ProducerId,
    /// The current producer epoch.
    pub epoch: ProducerEpoch,
    /// How long a transaction may stay open, in ms.
    pub timeout_ms: i32,
    /// When the newest transaction began, in ms since 1970.
    pub started_ms: Option<i64>,
    /// The partitions of the open transaction.
    pub partitions: Vec<PartitionKey>,
}

impl Operation for DescribeTransactions {
    type Key = (String, BrokerId);
    type Value = TransactionDescription;
    type Request = DescribeTransactionsRequest;

    fn keys(&self) -> Vec<Self::Key> {
        self.coordinators.clone().into_iter().collect()
    }

    fn subject(&self, (id, _): &Self::Key) -> Subject {
        Subject::TransactionalId(id.clone())
    }

    fn destination(&self, (_, broker): &Self::Key) -> Destination {
        Destination::Broker(*broker)
    }

    fn request(
        &self,
        keys: &[Self::Key],
        _: i16,
    ) -> Result<DescribeTransactionsRequest, &'static str> {
        let transactional_ids = keys.iter().map(|(id, _)| text(id)).collect();
        Ok(DescribeTransactionsRequest { transactional_ids, ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[Self::Key],
        response: DescribeTransactionsResponse,
        _: i16,
    ) -> Answers<Self> {
        let Some(&(_, coordinator)) = keys.first() else { return Vec::new() };
        let each = response.transaction_states.iter().map(|one| {
            let partitions = one.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|index| PartitionKey::new(&*topic.topic, *index))
            });
            let described = TransactionDescription {
                coordinator,
                state: one.transaction_state.to_string(),
                producer: ProducerId(one.producer_id),
                epoch: ProducerEpoch(one.producer_epoch),
                timeout_ms: one.transaction_timeout_ms,
                started_ms: Some(one.transaction_start_time_ms).filter(|ms| *ms >= 0),
                partitions: partitions.collect(),
            };
            key_result(
                self,
                (one.transactional_id.to_string(), coordinator),
                one.error_code,
                None,
                described,
            )
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        match refusal.error_code() {
            Some(ErrorCode::NotCoordinator) => Advice::GiveUp,
            _ => advice_for(refusal.code),
        }
    }
}

/// Aborts a hanging transaction in one partition, bypassing its coordinator. If the producer is still alive, it may
/// commit in the other partitions.
#[derive(Clone, Debug)]
pub struct AbortTransaction {
    /// The partition.
    pub partition: PartitionKey,
    /// The producer, as [`DescribeProducers`](super::DescribeProducers) returned it.
    pub producer: super::ActiveProducer,
}

impl Operation for AbortTransaction {
    type Key = ();
    type Value = ();
    type Request = WriteTxnMarkersRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        self.partition.subject()
    }

    fn destination(&self, (): &()) -> Destination {
        self.partition.leader()
    }

    fn request(&self, _: &[()], _: i16) -> Result<WriteTxnMarkersRequest, &'static str> {
        let topic = WritableTxnMarkerTopic {
            name: text(&self.partition.topic),
            partition_indexes: vec![self.partition.partition],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id: self.producer.id.0,
            producer_epoch: i16::try_from(self.producer.epoch)
                .or(Err("an epoch of more than 16 bits"))?,
            topics: vec![topic],
            coordinator_epoch: self.producer.coordinator_epoch.unwrap_or(-1),
            ..Default::default()
        };
        Ok(WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() })
    }

    fn answered(&self, _: &[()], response: WriteTxnMarkersResponse, _: i16) -> Answers<Self> {
        let results = response
            .markers
            .iter()
            .flat_map(|marker| &marker.topics)
            .flat_map(|topic| &topic.partitions);
        results.map(|one| key_result(self, (), one.error_code, None, ())).collect()
    }
}
