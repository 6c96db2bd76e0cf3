//! An incremental fetch session with one broker (KIP-227). A request lists only the partitions whose fetch parameters
//! have changed, so an idle consumer of a thousand partitions sends almost nothing.

use super::partition::TopicPartition;
use headwater_protocol::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchParams {
    /// The topic id, or zero if the cluster does not report topic ids.
    pub topic_id: TopicId,
    /// The offset to fetch from.
    pub offset: i64,
    /// The current leader epoch, which makes a stale leader reject the fetch; -1 if it is unknown.
    pub leader_epoch: i32,
    /// The leader epoch of the record before `offset`; -1 if it is unknown. If the leader's log differs, it returns the
    /// point of divergence (KIP-320).
    pub last_epoch: i32,
    /// The maximum bytes for this partition in a response.
    pub bytes_max: i32,
    /// The partition's generation, a number that changes with each seek, for detecting stale responses. It is not sent
    /// to the broker.
    pub generation: u64,
    /// Whether the fetch goes to a follower, as the preferred read replica. This flag is not part of the request.
    pub from_follower: bool,
}

impl FetchParams {
    fn eq_ignoring_generation(&self, other: &Self) -> bool {
        let generation = self.generation;
        Self { generation, ..*other } == *self
    }
}

/// The session fields and the partitions of a Fetch request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SessionRequest {
    /// The session id, or 0.
    pub session_id: i32,
    /// The session epoch. It is 0 for a full fetch.
    pub session_epoch: i32,
    /// The partitions that are new or have changed.
    pub topics: Vec<FetchTopic>,
    /// The partitions that leave the session.
    pub forgotten: Vec<ForgottenTopic>,
}

/// The broker's view of the session, assuming that it received the last request.
#[derive(Debug, Default)]
pub struct Session {
    /// The session id; 0 if the broker has no session (yet).
    id: i32,
    /// The session epoch, which counts the requests from 1. Epoch 0 asks for a new session.
    epoch: i32,
    partitions: BTreeMap<TopicPartition, FetchParams>,
    names: BTreeMap<TopicId, Arc<str>>,
    /// How far to rotate the partition order in a request. It advances only while the broker grants no fetch session.
    /// The broker fills its response in request order, so a fixed order could starve the later partitions.
    rotation: usize,
}

impl Session {
    /// Builds the next request, and remembers `partition_params` as the broker's session state without waiting for the
    /// response.
    pub fn request(
        &mut self,
        partition_params: BTreeMap<TopicPartition, FetchParams>,
    ) -> SessionRequest {
        let before =
            if self.epoch == 0 { BTreeMap::new() } else { std::mem::take(&mut self.partitions) };
        let mut request =
            SessionRequest { session_id: self.id, session_epoch: self.epoch, ..Default::default() };
        let first = self.rotation.checked_rem(partition_params.len()).unwrap_or(0);
        for (source, params) in
            partition_params.iter().skip(first).chain(partition_params.iter().take(first))
        {
            if before.get(source).is_some_and(|known| params.eq_ignoring_generation(known)) {
                continue;
            }
            let partition = FetchPartition {
                partition: source.partition,
                current_leader_epoch: params.leader_epoch,
                fetch_offset: params.offset,
                last_fetched_epoch: params.last_epoch,
                partition_max_bytes: params.bytes_max,
                ..Default::default()
            };
            match request.topics.last_mut() {
                // Set both the name and the id, because the API version decides which one is sent.
                Some(topic) if *topic.topic == *source.topic => topic.partitions.push(partition),
                _ => request.topics.push(FetchTopic {
                    topic: Str::from(&*source.topic),
                    topic_id: params.topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        for (source, known) in &before {
            // Keep a partition in the session only if it is still wanted with the same topic id. If the topic was
            // recreated, the entry with the old id is removed.
            if partition_params.get(source).is_some_and(|params| params.topic_id == known.topic_id)
            {
                continue;
            }
            match request.forgotten.last_mut() {
                Some(topic) if *topic.topic == *source.topic => {
                    topic.partitions.push(source.partition);
                }
                _ => request.forgotten.push(ForgottenTopic {
                    topic: Str::from(&*source.topic),
                    topic_id: known.topic_id,
                    partitions: vec![source.partition],
                    ..Default::default()
                }),
            }
        }
        self.names = partition_params
            .iter()
            .map(|(at, params)| (params.topic_id, Arc::clone(&at.topic)))
            .collect();
        self.partitions = partition_params;
        request
    }

    /// Advances the session after a Fetch response without a top-level error.
    pub fn handle_response(&mut self, session_id: i32) {
        if session_id == 0 {
            // The broker created no session, so each request lists all partitions.
            (self.id, self.epoch) = (0, 0);
            self.rotation = self.rotation.wrapping_add(1);
        } else {
            self.id = session_id;
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        }
    }

    /// Handles a fetch that was rejected or got no response. The next fetch starts a new session, which replaces the
    /// old session if the broker still has it.
    pub fn handle_error(&mut self, code: Option<ErrorCode>) {
        if code == Some(ErrorCode::FetchSessionIdNotFound) {
            self.id = 0;
        }
        self.epoch = 0;
    }

    /// All partitions of the session.
    pub fn partitions(&self) -> &BTreeMap<TopicPartition, FetchParams> {
        &self.partitions
    }

    /// The fetch parameters of a partition in a response, looked up by topic name or id.
    pub fn params(
        &self,
        topic: &str,
        id: TopicId,
        partition: i32,
    ) -> Option<(TopicPartition, FetchParams)> {
        let topic =
            if topic.is_empty() { Arc::clone(self.names.get(&id)?) } else { Arc::from(topic) };
        let source = TopicPartition { topic, partition };
        self.partitions.get_key_value(&source).map(|(source, params)| (source.clone(), *params))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::Uuid;

    fn params_at(offset: i64) -> FetchParams {
        FetchParams {
            topic_id: Uuid([1; 16]),
            offset,
            leader_epoch: 0,
            last_epoch: -1,
            bytes_max: 1,
            generation: 0,
            from_follower: false,
        }
    }

    fn partitions_at(offsets: &[(i32, i64)]) -> BTreeMap<TopicPartition, FetchParams> {
        let at = |&(partition, offset)| (TopicPartition::new("t", partition), params_at(offset));
        offsets.iter().map(at).collect()
    }

    fn named(request: &SessionRequest) -> Vec<i32> {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.partition).collect()
    }

    #[test]
    fn an_incremental_fetch_lists_only_changed_partitions() {
        let mut session = Session::default();
        let first = session.request(partitions_at(&[(0, 5), (1, 5), (2, 5)]));
        assert_eq!((first.session_id, first.session_epoch, named(&first)), (0, 0, vec![0, 1, 2]));
        session.handle_response(77);
        let next = session.request(partitions_at(&[(0, 5), (1, 6)]));
        assert_eq!((next.session_id, next.session_epoch, named(&next)), (77, 1, vec![1]));
        assert_eq!(next.forgotten[0].partitions, [2]);
        session.handle_response(77);
        let idle = session.request(partitions_at(&[(0, 5), (1, 6)]));
        assert_eq!((idle.session_epoch, named(&idle), idle.forgotten.len()), (2, vec![], 0));
    }

    #[test]
    fn a_failure_is_followed_by_a_full_fetch() {
        for (code, id) in [
            (None, 77),
            (Some(ErrorCode::InvalidFetchSessionEpoch), 77),
            (Some(ErrorCode::FetchSessionIdNotFound), 0),
        ] {
            let mut session = Session::default();
            session.request(partitions_at(&[(0, 5), (1, 5)]));
            session.handle_response(77);
            session.request(partitions_at(&[(0, 6), (1, 5)]));
            session.handle_error(code);
            let request = session.request(partitions_at(&[(0, 6), (1, 5)]));
            assert_eq!((request.session_id, request.session_epoch), (id, 0), "{code:?}");
            assert_eq!(named(&request), [0, 1]);
            assert!(request.forgotten.is_empty());
        }
    }

    #[test]
    fn without_a_session_every_fetch_is_full() {
        let mut session = Session::default();
        // Each request lists a different partition first, so that none starves if a response has room for only one.
        for order in [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]] {
            let request = session.request(partitions_at(&[(0, 5), (1, 5), (2, 5)]));
            assert_eq!((request.session_id, request.session_epoch), (0, 0));
            assert_eq!(named(&request), order);
            session.handle_response(0);
        }
    }

    #[test]
    fn answers_name_partitions_by_id_or_name() {
        let mut session = Session::default();
        session.request(partitions_at(&[(0, 5)]));
        assert!(session.params("t", Uuid::ZERO, 0).is_some());
        assert!(session.params("", Uuid([1; 16]), 0).is_some());
        assert!(session.params("", Uuid([2; 16]), 0).is_none());
        assert!(session.params("t", Uuid::ZERO, 1).is_none());
    }
}
