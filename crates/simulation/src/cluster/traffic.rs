//! Reads the Kafka protocol on a program's connections, to learn which records the cluster has acknowledged or served.
//!
//! Programs therefore need no instrumentation. Undecodable bytes are skipped here, because the broker or the program's
//! client already reports them as an error.

use crate::client::NetworkAction;
use crate::machine::{RECORDS_BYTES_MAX, content_of, take_frame};
use crate::network::PipeId;
use crate::oracle::Oracle;
use bytes::{Bytes, BytesMut};
use headwater_client::admin::ElectionType;
use headwater_protocol::header::{RequestHeader, decode_response};
use headwater_protocol::messages::elect_leaders::ElectLeadersRequest;
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use headwater_protocol::records::ReceivedBatches;
use headwater_protocol::wire::{Reader, Records};
use headwater_protocol::{ApiKey, Message};
use headwater_types::{PartitionIndex, TopicId, TopicPartition};
use std::collections::BTreeMap;

/// The wire value of `acks=all`, the only setting that guarantees that acknowledged records are not lost.
const ACKS_ALL: i16 = -1;

/// The open connections of a program.
#[derive(Default)]
pub(super) struct Traffic {
    connections: BTreeMap<PipeId, Connection>,
}

#[derive(Default)]
struct Connection {
    sent: BytesMut,
    received: BytesMut,
    /// The in-flight requests and their versions, by correlation id.
    in_flight: BTreeMap<i32, (TrackedRequest, i16)>,
}

enum TrackedRequest {
    Produce(ProduceRequest),
    Fetch,
}

impl Traffic {
    pub fn record_actions(&mut self, actions: &[NetworkAction], oracle: &mut Oracle) {
        for action in actions {
            match action {
                NetworkAction::Connect(_) => {}
                NetworkAction::Close(pipe) => drop(self.connections.remove(pipe)),
                NetworkAction::Send(pipe, bytes) => {
                    let connection = self.connections.entry(*pipe).or_default();
                    connection.sent.extend_from_slice(bytes);
                    while let Some(frame) = next_frame(&mut connection.sent) {
                        connection.in_flight.extend(track_request(frame, oracle));
                    }
                }
            }
        }
    }

    /// Buffers bytes received from a broker. For each complete Produce or Fetch response, reports the acknowledged or
    /// fetched records to the oracle.
    pub fn receive(&mut self, pipe: PipeId, bytes: &[u8], oracle: &mut Oracle) {
        let Some(connection) = self.connections.get_mut(&pipe) else { return };
        connection.received.extend_from_slice(bytes);
        while let Some(frame) = next_frame(&mut connection.received) {
            let id = frame.first_chunk().copied().map(i32::from_be_bytes);
            let reader = &mut Reader::new(frame);
            match id.and_then(|id| connection.in_flight.remove(&id)) {
                Some((TrackedRequest::Produce(request), version)) => {
                    if let Ok((_, response)) = decode_response::<ProduceRequest>(reader, version) {
                        observe_produce(request, &response, oracle);
                    }
                }
                Some((TrackedRequest::Fetch, version)) => {
                    if let Ok((_, response)) = decode_response::<FetchRequest>(reader, version) {
                        observe_fetch(response, oracle);
                    }
                }
                None => {}
            }
        }
    }
}

fn next_frame(bytes: &mut BytesMut) -> Option<Bytes> {
    take_frame(bytes, usize::MAX, |_| true).ok()?
}

/// Returns the correlation id, request and version of a Fetch or an `acks=all` Produce, and `None` for other requests.
/// Also reports unclean election requests to the oracle.
fn track_request(frame: Bytes, oracle: &mut Oracle) -> Option<(i32, (TrackedRequest, i16))> {
    let reader = &mut Reader::new(frame);
    let header = RequestHeader::decode(reader).ok()?;
    let asked = match ApiKey::from_code(header.api_key)? {
        ApiKey::Produce => {
            let request = ProduceRequest::decode(reader, header.api_version).ok();
            TrackedRequest::Produce(request.filter(|request| request.acks == ACKS_ALL)?)
        }
        ApiKey::Fetch => TrackedRequest::Fetch,
        ApiKey::ElectLeaders => {
            let request = ElectLeadersRequest::decode(reader, header.api_version).ok()?;
            if request.election_type == ElectionType::Unclean as i8 {
                oracle.note_unclean_request();
            }
            return None;
        }
        _ => return None,
    };
    Some((header.correlation_id, (asked, header.api_version)))
}

fn observe_produce(request: ProduceRequest, response: &ProduceResponse, oracle: &mut Oracle) {
    for topic in request.topic_data {
        let answers = response.responses.iter().filter(|one| one.topic_id == topic.topic_id);
        let answers = answers.flat_map(|one| &one.partition_responses);
        for sent in topic.partition_data {
            if let Some(partition) = partition_of(topic.topic_id, sent.index)
                && let Some(answer) = answers.clone().find(|one| one.index == sent.index)
                && answer.error_code == 0
            {
                for (offset, (_, content)) in (answer.base_offset..).zip(contents(sent.records)) {
                    oracle.note_program_record(partition, offset, content);
                }
            }
        }
    }
}

fn observe_fetch(response: FetchResponse, oracle: &mut Oracle) {
    for topic in response.responses {
        for served in topic.partitions {
            if let Some(partition) = partition_of(topic.topic_id, served.partition_index) {
                for (offset, content) in contents(served.records) {
                    oracle.note_program_record(partition, offset, content);
                }
            }
        }
    }
}

/// Returns the partition's id, or `None` if the request has no topic id. The topic name is no substitute, because a
/// recreated topic has the same name. Headwater's clients send topic ids.
fn partition_of(topic: TopicId, index: i32) -> Option<TopicPartition> {
    (!topic.is_zero()).then_some(TopicPartition { topic, partition: PartitionIndex(index) })
}

/// Returns the offset and the digest of each record, skipping transaction markers.
fn contents(records: Option<Records>) -> Vec<(i64, u64)> {
    let bytes = records.and_then(Records::into_memory).unwrap_or_default();
    let mut contents = Vec::new();
    for batch in ReceivedBatches::parse_fetched(bytes).batches {
        if let Ok(batch) = batch.validate()
            && !batch.header().attributes.is_control()
            && let Ok(records) = batch.records(RECORDS_BYTES_MAX)
        {
            let views = records.views().map_while(Result::ok);
            contents.extend(views.map(|record| (record.offset.0, content_of(&record))));
        }
    }
    contents
}
