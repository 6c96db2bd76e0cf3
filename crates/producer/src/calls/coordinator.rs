//! Sends a transactional producer's requests to its transaction coordinator and to group coordinators, one at a time.
//!
//! In transaction protocol V1, a delayed request can end up in the next transaction (KAFKA-17754). So the producer
//! bumps its epoch after each abort, and after each request that got no response.

use crate::core::{ProduceError, ProducerIdAndEpoch, TransactionProtocol, TransactionalConfig};
use headwater_client::admin::{FindTransactionCoordinators, PartitionKey};
use headwater_client::internal::calls::{Brokers, Link, connection_to, mark_suspect_after, run};
use headwater_client::internal::core::{Backoff, advice_for};
use headwater_client::{
    AdminError, Advice, BrokerVersions, CallError, Destination, Disposition, GroupMember, Refusal,
    Subject, Unroutable,
};
use headwater_protocol::Request;
use headwater_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The versions of InitProducerId with which a producer can bump its own epoch without fencing a newer producer that
/// has the same transactional id (KIP-360, Kafka 2.5).
const INIT_VERSIONS: RangeInclusive<i16> = 3..=i16::MAX;

/// The versions of AddPartitionsToTxn that clients may send. Later versions are only for brokers.
const ADD_VERSIONS: RangeInclusive<i16> = 0..=3;

/// The first version of EndTxn and TxnOffsetCommit that uses transaction protocol V2.
const TRANSACTION_V2_FROM: i16 = 5;

/// The last version of TxnOffsetCommit that names topics. Later ones have topic ids.
const OFFSETS_BY_NAME_UNTIL: i16 = 5;

const ANY_VERSION: RangeInclusive<i16> = 0..=i16::MAX;

/// The pause before the first retries, in ms, while the coordinator is still writing transaction markers.
const MARKERS_PAUSE_MS: u64 = 20;

/// The number of retries that use `MARKERS_PAUSE_MS`.
const QUICK_RETRIES_MAX: u32 = 5;

/// One producer's client for its transaction coordinator.
#[derive(Debug)]
pub struct Coordinator<B> {
    brokers: B,
    id: Str,
    timeout_ms: i32,
    /// The timeout for a request, including all retries.
    call_timeout_ms: u64,
    /// The interval between refreshes of the cluster's `transaction.version` feature level, in ms.
    version_age_max_ms: u64,
    /// The time of the next refresh of `transaction.version`.
    version_due_ms: u64,
    /// The coordinator's broker, or `None` if it must be looked up.
    broker: Option<BrokerId>,
    identity: ProducerIdAndEpoch,
    protocol: TransactionProtocol,
    needs_new_epoch: bool,
    /// Whether the last request was sent more than once, or got no answer.
    was_repeated: bool,
    /// Whether an earlier `commit` call ended with an unknown outcome, so that the open transaction may already be
    /// committed.
    is_in_doubt: bool,
}

impl<B: Brokers> Coordinator<B> {
    /// Takes over a transactional id. The coordinator fences the previous producer and ends its transaction.
    ///
    /// # Errors
    /// The coordinator has refused, or has not answered within `max.block.ms`.
    pub async fn start(brokers: B, config: &TransactionalConfig) -> Result<Self, AdminError> {
        let ms = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut coordinator = Self {
            brokers,
            id: Str::from(config.transactional_id.as_str()),
            timeout_ms: config.timeout_ms(),
            call_timeout_ms: ms(config.producer.block_max),
            version_age_max_ms: ms(config.producer.metadata_max_age),
            version_due_ms: 0,
            broker: None,
            identity: ProducerIdAndEpoch { id: ProducerId::NONE, epoch: ProducerEpoch(-1) },
            protocol: TransactionProtocol::First,
            needs_new_epoch: true,
            was_repeated: false,
            is_in_doubt: false,
        };
        coordinator.prepare().await?;
        coordinator.call_timeout_ms = ms(config.producer.delivery_timeout);
        Ok(coordinator)
    }

    /// Returns the producer id, epoch and transaction protocol for the next transaction.
    ///
    /// # Errors
    /// After a timeout the caller may retry. Any other error is fatal for the producer.
    pub async fn prepare(
        &mut self,
    ) -> Result<(ProducerIdAndEpoch, TransactionProtocol), AdminError> {
        if self.brokers.now_ms() >= self.version_due_ms {
            // If refreshing `transaction.version` fails, a producer that has already started keeps its transaction
            // protocol. It tries again before its next transaction.
            let has_started = self.identity.id != ProducerId::NONE;
            self.choose_protocol().await.or_else(|error| has_started.then_some(()).ok_or(error))?;
        }
        if self.needs_new_epoch {
            let request = InitProducerIdRequest {
                transactional_id: Some(self.id.clone()),
                transaction_timeout_ms: self.timeout_ms,
                producer_id: self.identity.id.0,
                producer_epoch: self.identity.epoch.0,
                ..Default::default()
            };
            let response =
                self.call(None, &request, INIT_VERSIONS, |response| response.error_code).await?;
            self.identity = ProducerIdAndEpoch {
                id: ProducerId(response.producer_id),
                epoch: ProducerEpoch(response.producer_epoch),
            };
            self.needs_new_epoch = false;
        }
        Ok((self.identity, self.protocol))
    }

    async fn choose_protocol(&mut self) -> Result<(), AdminError> {
        let config = &self.brokers.config().connection;
        let request = ApiVersionsRequest {
            client_software_name: config.software_name.clone(),
            client_software_version: config.software_version.clone(),
            ..Default::default()
        };
        let response =
            self.call(None, &request, ANY_VERSION, |response| response.error_code).await?;
        let versions = BrokerVersions::from_response(&response);
        let mut features = versions.finalized_features().0.iter();
        let protocol = match features
            .any(|feature| feature.name == "transaction.version" && feature.max >= 2)
        {
            true => TransactionProtocol::Second,
            false => TransactionProtocol::First,
        };
        self.needs_new_epoch |= protocol != self.protocol;
        self.protocol = protocol;
        self.version_due_ms = self.brokers.now_ms().saturating_add(self.version_age_max_ms);
        Ok(())
    }

    /// Adds partitions to the transaction. Only transaction protocol V1 needs this.
    ///
    /// # Errors
    /// The request failed. The caller must abort the transaction.
    pub async fn add_partitions(&mut self, partitions: &[PartitionKey]) -> Result<(), AdminError> {
        let topics = by_topic(partitions.iter().map(|key| (key, key.partition)));
        let topics = topics.map(|(name, partitions)| AddPartitionsToTxnTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.identity.id.0,
            v3_and_below_producer_epoch: self.identity.epoch.0,
            v3_and_below_topics: topics.collect(),
            ..Default::default()
        };
        let response = self.call(None, &request, ADD_VERSIONS, |response| {
            let results = response
                .results_by_topic_v3_and_below
                .iter()
                .flat_map(|topic| &topic.results_by_partition);
            most_severe_code(results.map(|one| one.partition_error_code), partitions.len())
        });
        response.await.map(drop)
    }

    /// Adds a group's offsets to the transaction.
    ///
    /// # Errors
    /// A request failed. The caller must abort the transaction.
    pub async fn commit_offsets(
        &mut self,
        member: &GroupMember,
        offsets: &BTreeMap<PartitionKey, i64>,
    ) -> Result<(), AdminError> {
        let (transactional_id, group_id) = (self.id.clone(), Str::from(member.group.as_str()));
        let (producer_id, producer_epoch) = (self.identity.id.0, self.identity.epoch.0);
        if self.protocol == TransactionProtocol::First {
            let (transactional_id, group_id) = (transactional_id.clone(), group_id.clone());
            let request = AddOffsetsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id,
                ..Default::default()
            };
            self.call(None, &request, ANY_VERSION, |response| response.error_code).await?;
        }
        let partitions = offsets.iter().map(|(key, &committed_offset)| {
            (
                key,
                TxnOffsetCommitRequestPartition {
                    partition_index: key.partition,
                    committed_offset,
                    committed_leader_epoch: member.leader_epoch_before(key, committed_offset).0,
                    committed_metadata: Some(
                        member.metadata(key).map(Str::from).unwrap_or_default(),
                    ),
                    ..Default::default()
                },
            )
        });
        let topics = by_topic(partitions).map(|(name, partitions)| TxnOffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            generation_id: member.epoch,
            member_id: Str::from(member.member_id.as_str()),
            group_instance_id: member.instance_id.as_deref().map(Str::from),
            topics: topics.collect(),
            ..Default::default()
        };
        let (first, last) = self.versions().into_inner();
        let versions = first..=last.min(OFFSETS_BY_NAME_UNTIL);
        let response = self.call(Some(&member.group), &request, versions, |response| {
            most_severe_code(
                response
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .map(|one| one.error_code),
                offsets.len(),
            )
        });
        response.await.map(drop)
    }

    /// Commits the transaction. Call this only after all its batches have been acknowledged.
    ///
    /// # Errors
    /// After [`ProduceError::Abortable`] the caller must abort. After a timeout it may retry. Any other error is fatal
    /// for the producer.
    pub async fn commit(&mut self) -> Result<(), ProduceError> {
        let Err(cause) = self.end(true).await else {
            self.is_in_doubt = false;
            return Ok(());
        };
        let is_certain = cause.error_code().is_some() && !self.was_repeated && !self.is_in_doubt;
        let was_aborted = match cause.error_code() {
            // The coordinator has aborted the transaction itself.
            Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => true,
            Some(ErrorCode::ProducerFenced) => self.has_timed_out().await,
            Some(_) | None => false,
        };
        self.is_in_doubt = !was_aborted && !is_certain;
        Err(if was_aborted {
            ProduceError::Abortable { cause: Arc::new(ProduceError::Coordinator(cause)) }
        } else if is_certain {
            ProduceError::Fenced { cause }
        } else {
            ProduceError::CommitInDoubt { cause }
        })
    }

    /// Whether a commit got `PRODUCER_FENCED` only because the coordinator has aborted the transaction (KAFKA-20785).
    /// That abort bumps the epoch once, and a successor bumps it again.
    async fn has_timed_out(&mut self) -> bool {
        if self.protocol == TransactionProtocol::First {
            return false;
        }
        let transactional_ids = vec![self.id.clone()];
        let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
        let described = self.call(None, &request, ANY_VERSION, |response| {
            response.transaction_states.first().map_or(0, |one| one.error_code)
        });
        let Ok(described) = described.await else { return false };
        described.transaction_states.iter().any(|one| {
            matches!(&*one.transaction_state, "PrepareAbort" | "CompleteAbort")
                && one.producer_id == self.identity.id.0
                && Some(one.producer_epoch) == self.identity.epoch.0.checked_add(1)
        })
    }

    /// Aborts the transaction. None of its batches may be in flight.
    ///
    /// # Errors
    /// After a timeout the caller may retry. Any other error is fatal for the producer.
    pub async fn abort(&mut self) -> Result<(), AdminError> {
        self.needs_new_epoch |= self.protocol == TransactionProtocol::First;
        match self.end(false).await {
            // Treat INVALID_TXN_STATE as success. In transaction protocol V1, the coordinator returns it for a
            // transaction without partitions, which needs no abort.
            Err(error) if error.error_code() == Some(ErrorCode::InvalidTxnState) => {
                self.needs_new_epoch = true;
                Ok(())
            }
            outcome => outcome,
        }
    }

    async fn end(&mut self, committed: bool) -> Result<(), AdminError> {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.identity.id.0,
            producer_epoch: self.identity.epoch.0,
            committed,
            ..Default::default()
        };
        let response =
            self.call(None, &request, self.versions(), |response| response.error_code).await?;
        if response.producer_id >= 0 && self.protocol == TransactionProtocol::Second {
            self.identity = ProducerIdAndEpoch {
                id: ProducerId(response.producer_id),
                epoch: ProducerEpoch(response.producer_epoch),
            };
        }
        Ok(())
    }

    /// The versions of EndTxn and TxnOffsetCommit that the current transaction protocol allows.
    fn versions(&self) -> RangeInclusive<i16> {
        match self.protocol {
            TransactionProtocol::First => 0..=TRANSACTION_V2_FROM - 1,
            TransactionProtocol::Second => TRANSACTION_V2_FROM..=i16::MAX,
        }
    }

    /// Sends a request to the coordinator of `group`, or to the transaction coordinator if `group` is `None`. Retries
    /// retriable errors until the timeout.
    async fn call<R: Request + Sync>(
        &mut self,
        group: Option<&str>,
        request: &R,
        versions: RangeInclusive<i16>,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, AdminError> {
        let began_ms = self.brokers.now_ms();
        let mut backoff = Backoff::new(self.brokers.config().backoff, self.brokers.seed());
        let mut quick_retries = 0;
        self.was_repeated = false;
        loop {
            let error = match self.attempt(group, request, &versions, &code_of).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_out_of_reach = matches!(error, AdminError::Call(CallError::Unroutable(_)))
                && error.error_code().is_none();
            if error.disposition() != Disposition::Retriable && !is_out_of_reach {
                return Err(error);
            }
            self.was_repeated = true;
            mark_suspect_after(&self.brokers, &error);
            let waited_ms = self.brokers.now_ms().saturating_sub(began_ms);
            if waited_ms >= self.call_timeout_ms {
                return Err(CallError::TimedOut {
                    api: R::KEY,
                    waited_ms,
                    last: Some(Box::new(error)),
                }
                .into());
            }
            let is_busy = error.error_code() == Some(ErrorCode::ConcurrentTransactions);
            match group {
                _ if is_busy => quick_retries += 1,
                Some(group) => {
                    self.brokers.update_cluster(|cluster| cluster.without_coordinator(group))
                }
                None => self.broker = None,
            }
            let pause_ms = if is_busy && quick_retries <= QUICK_RETRIES_MAX {
                MARKERS_PAUSE_MS
            } else {
                backoff.failed()
            };
            self.brokers.sleep_until(self.brokers.now_ms().saturating_add(pause_ms)).await;
        }
    }

    async fn attempt<R: Request + Sync>(
        &mut self,
        group: Option<&str>,
        request: &R,
        versions: &RangeInclusive<i16>,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, AdminError> {
        let destination = match group {
            Some(group) => Destination::Coordinator { group: group.to_owned() },
            None => Destination::Broker(self.find().await?),
        };
        let connection = connection_to(&self.brokers, &destination).await?;
        let version = connection.version::<R>()?.min(*versions.end());
        if !versions.contains(&version) {
            let reason = "transactions need Apache Kafka 2.5 or later";
            return Err(CallError::Inexpressible { api: R::KEY, version, reason }.into());
        }
        let response =
            connection.call(request, version, self.brokers.config().request_timeout).await;
        self.needs_new_epoch |= response.is_err() && self.protocol == TransactionProtocol::First;
        let response = response?;
        let subject = || match group {
            Some(group) => Subject::Group(group.to_owned()),
            None => Subject::TransactionalId(self.id.to_string()),
        };
        match Refusal::from_code(R::KEY, subject, code_of(&response), None) {
            Some(refusal) => {
                Err(Refusal { broker: Some(connection.broker().clone()), ..refusal }.into())
            }
            None => Ok(response),
        }
    }

    async fn find(&mut self) -> Result<BrokerId, AdminError> {
        if let Some(broker) = self.broker {
            return Ok(broker);
        }
        let search = FindTransactionCoordinators { ids: vec![self.id.to_string()] };
        let found = run(&self.brokers, search).await.into_values().next();
        let broker = found.unwrap_or(Err(CallError::Unroutable(Unroutable::NoBroker).into()))?;
        Ok(*self.broker.insert(broker))
    }
}

fn by_topic<'a, T>(
    partitions: impl Iterator<Item = (&'a PartitionKey, T)>,
) -> impl Iterator<Item = (Str, Vec<T>)> {
    let mut topics: BTreeMap<Str, Vec<T>> = BTreeMap::new();
    for (key, partition) in partitions {
        topics.entry(Str::from(key.topic.as_str())).or_default().push(partition);
    }
    topics.into_iter()
}

/// The most severe error code in the response to a request for `requested` partitions. A fatal error outranks a retriable
/// one.
fn most_severe_code(codes: impl Iterator<Item = i16>, requested: usize) -> i16 {
    let codes: Vec<_> = codes.collect();
    let weight = |code: &i16| match ErrorCode::from_code(*code) {
        Some(ErrorCode::None) => 0,
        Some(ErrorCode::OperationNotAttempted) => 1,
        _ if advice_for(*code) != Advice::GiveUp => 2,
        _ => 3,
    };
    let missing = (codes.len() < requested).then_some(ErrorCode::UnknownServerError.code());
    codes.into_iter().chain(missing).max_by_key(weight).unwrap_or_default()
}
