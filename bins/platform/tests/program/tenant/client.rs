//! A connection that sends single requests, without the limits and retries of a real client.

use super::any_api::Api;
use crate::support::PATIENCE;
use headwater_client::protocol::header::{decode_response, encode_request};
use headwater_client::protocol::messages::api_versions::ApiVersionsRequest;
use headwater_client::protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use headwater_client::protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use headwater_client::protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_client::protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_client::protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_client::protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_client::protocol::messages::list_groups::ListGroupsRequest;
use headwater_client::protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_client::protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_client::protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_client::protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use headwater_client::protocol::messages::sasl_handshake::SaslHandshakeRequest;
use headwater_client::protocol::records::{
    BatchBuilder, BatchOptions, Codec, Compression, NewRecord, ProducerStamp,
};
use headwater_client::protocol::types::{ErrorCode, ProducerEpoch, ProducerId, TopicId};
use headwater_client::protocol::wire::{Reader, Records, Writer};
use headwater_client::{Request, Str};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant, SystemTime};

pub type Outcome<T = ()> = Result<T, ErrorCode>;

/// The errors while a topic or a coordinator is being opened.
const NOT_READY: [ErrorCode; 6] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
];
const SHORTAGE_WAIT: Duration = Duration::from_millis(300);

pub fn check(code: i16) -> Outcome {
    Some(ErrorCode::from_code(code).unwrap()).filter(|_| code != 0).map_or(Ok(()), Err)
}

pub fn when_ready<T>(mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(error) if NOT_READY.contains(&error) && start.elapsed() < PATIENCE => {}
            outcome => return outcome,
        }
    }
}

/// Like `when_ready` for a client that expects a shortage, which has the error of a coordinator that is loading.
pub fn unless_short<T>(mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let start = Instant::now();
    when_ready(|| match attempt() {
        Err(ErrorCode::CoordinatorLoadInProgress) if start.elapsed() > SHORTAGE_WAIT => {
            Err(ErrorCode::ThrottlingQuotaExceeded)
        }
        outcome => outcome,
    })
}

/// A batch with one record.
pub fn batch(producer: Option<i64>, value: &[u8]) -> Vec<u8> {
    let stamp =
        |id| ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut batch =
        BatchBuilder::new(BatchOptions { producer: producer.map(stamp), ..Default::default() });
    let timestamp = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    batch.push(NewRecord { timestamp, value: Some(value), ..Default::default() }).unwrap();
    batch.finish().unwrap().into_bytes().into()
}

pub struct Client {
    address: String,
    user: Option<&'static str>,
    stream: TcpStream,
}

impl Client {
    pub fn connect(address: &str) -> Client {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Client { address: address.to_owned(), user: None, stream }
    }

    /// The password is the user's name.
    pub fn log_in(address: &str, user: &'static str) -> Client {
        let mut client = Client::connect(address);
        let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into() };
        assert_eq!(client.call(1, &handshake).unwrap().error_code, 0);
        let auth_bytes = format!("\0{user}\0{user}").into();
        let login = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
        assert_eq!(client.call(2, &login).unwrap().error_code, 0);
        Client { user: Some(user), ..client }
    }

    /// A further connection of the same user.
    pub fn again(&self) -> Client {
        let address = &self.address;
        self.user.map_or_else(|| Client::connect(address), |user| Client::log_in(address, user))
    }

    pub fn write(&mut self, frame: &[u8]) -> std::io::Result<()> {
        self.stream.write_all(&u32::try_from(frame.len()).unwrap().to_be_bytes())?;
        self.stream.write_all(frame)
    }

    /// Sends the first `sent` bytes of a frame of `length` bytes.
    pub fn begin_upload(&mut self, sent: usize, length: u32) {
        self.stream.write_all(&length.to_be_bytes()).unwrap();
        self.stream.write_all(&vec![0; sent]).unwrap();
    }

    /// Returns `None` if the broker has closed the connection.
    pub fn exchange(&mut self, frame: &[u8]) -> Option<Vec<u8>> {
        let response = self.write(frame).and_then(|()| {
            let mut length = [0; 4];
            self.stream.read_exact(&mut length)?;
            let mut response = vec![0; u32::from_be_bytes(length) as usize];
            self.stream.read_exact(&mut response).map(|()| response)
        });
        let error = response.as_ref().err().map(std::io::Error::kind);
        assert_ne!(error, Some(std::io::ErrorKind::WouldBlock), "no response to {:?}", &frame[..4]);
        response.ok()
    }

    /// Gives a user all permissions for the topics, groups and transactional ids with a prefix.
    pub fn allow(&mut self, user: &str, prefix: &str) {
        self.create_acls(user, &[2, 3, 5], (prefix, 4));
    }

    pub fn allow_on_cluster(&mut self, user: &str) {
        self.create_acls(user, &[4], ("kafka-cluster", 3));
    }

    fn create_acls(&mut self, user: &str, types: &[i8], (name, resource_pattern_type): (&str, i8)) {
        let creations = types.iter().map(|&resource_type| AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: 2,
            permission_type: 3,
            ..Default::default()
        });
        let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
        assert!(self.call(3, &request).unwrap().results.iter().all(|one| one.error_code == 0));
    }

    /// The APIs that the broker offers. Each must have a definition.
    pub fn served(&mut self, mut all: Vec<Api>) -> Vec<Api> {
        let offered = self.call(0, &ApiVersionsRequest::default()).unwrap().api_keys;
        all.retain(|api| offered.iter().any(|one| one.api_key == api.key));
        assert_eq!(all.len(), offered.len());
        all
    }

    /// Deletes the empty groups of both tenants. Returns the start of the id and the error of each group that is left.
    pub fn delete_empty_groups(&mut self) -> Vec<(String, i16)> {
        let groups = self.call(3, &ListGroupsRequest::default()).unwrap().groups;
        let names =
            groups.into_iter().map(|one| one.group_id).filter(|id| id.starts_with(['t', 'o']));
        let groups_names = names.take(1_000).collect();
        let response = self.call(2, &DeleteGroupsRequest { groups_names, ..Default::default() });
        let left = response.unwrap().results.into_iter().filter(|one| one.error_code != 0);
        left.map(|one| (one.group_id.chars().take(20).collect(), one.error_code)).collect()
    }

    /// The broker closes the connection after a request that is too large. The client then connects again.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> Outcome<R::Response> {
        let mut writer = Writer::new();
        encode_request(&mut writer, request, version, 1, None).unwrap();
        let Some(response) = self.exchange(&writer.into_bytes().unwrap()) else {
            *self = self.again();
            return Err(ErrorCode::NetworkException);
        };
        Ok(decode_response::<R>(&mut Reader::new(response.into()), version).unwrap().1)
    }

    pub fn create_topic(&mut self, name: &str, partitions: usize) -> Outcome {
        self.create_topic_with_id(name, partitions).map(drop)
    }

    pub fn create_topic_with_id(&mut self, name: &str, partitions: usize) -> Outcome<TopicId> {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions.try_into().unwrap(),
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let created = self.call(7, &request)?.topics.remove(0);
        check(created.error_code).map(|()| created.topic_id)
    }

    /// Writes a record to each of the first partitions.
    pub fn produce(
        &mut self,
        topic: &str,
        partitions: usize,
        producer: Option<i64>,
        value: &[u8],
    ) -> Outcome {
        self.send_batch(topic, partitions, Records::in_memory(batch(producer, value).into()))
    }

    /// Writes a record to a topic's first partition, and reads the log's first one.
    pub fn produce_and_fetch(&mut self, topic: &str) -> Outcome {
        self.produce(topic, 1, None, &[b'v'; 1_000])?;
        let partitions =
            vec![FetchPartition { partition_max_bytes: 100_000, ..Default::default() }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let response = self.call(12, &FetchRequest { topics, ..Default::default() })?;
        check(response.responses[0].partitions[0].error_code)
    }

    /// Writes so many zeros in a small batch, and makes the broker decompress it to find an offset by time.
    pub fn produce_and_look_up(&mut self, topic: &str, bytes: usize) -> Outcome {
        let compression = Compression { codec: Codec::Zstd, level: None };
        let mut batch = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
        let now: i64 = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
        for (timestamp, value) in [(now, &vec![0; bytes][..]), (now + 1, b"last")] {
            batch.push(NewRecord { timestamp, value: Some(value), ..Default::default() }).unwrap();
        }
        let records = Records::in_memory(batch.finish().unwrap().into_bytes());
        when_ready(|| self.send_batch(topic, 1, records.clone()))?;
        let partitions = vec![ListOffsetsPartition { timestamp: now + 1, ..Default::default() }];
        let topics =
            vec![ListOffsetsTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        check(self.call(2, &request)?.topics[0].partitions[0].error_code)
    }

    fn send_batch(&mut self, topic: &str, partitions: usize, records: Records) -> Outcome {
        let records = Some(records);
        let data =
            |index| PartitionProduceData { index, records: records.clone(), ..Default::default() };
        let partition_data = (0..).take(partitions).map(data).collect();
        let topic_data =
            vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() };
        check(self.call(9, &request)?.responses[0].partition_responses[0].error_code)
    }

    /// Commits offsets for the first partitions.
    pub fn commit(
        &mut self,
        group: Str,
        topic: &str,
        partitions: usize,
        metadata: &Str,
    ) -> Outcome {
        let offset = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_metadata: Some(metadata.clone()),
            ..Default::default()
        };
        let partitions = (0..).take(partitions).map(offset).collect();
        let topics =
            vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: group, topics, ..Default::default() };
        check(self.call(8, &request)?.topics[0].partitions[0].error_code)
    }

    pub fn init_producer(&mut self, transactional_id: Option<Str>) -> Outcome<i64> {
        let request = InitProducerIdRequest {
            transactional_id,
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let response = self.call(4, &request)?;
        check(response.error_code).map(|()| response.producer_id)
    }

    /// Makes the broker create the topics of the group and transaction coordinators.
    pub fn find_coordinators(&mut self) {
        for key_type in [0, 1] {
            let request =
                FindCoordinatorRequest { key: "t".into(), key_type, ..Default::default() };
            when_ready(|| check(self.call(3, &request)?.error_code)).unwrap();
        }
    }

    /// Gets a new transactional id, writes a record, and commits for a new group.
    pub fn write_as_new_application(&mut self, topic: &str, number: usize) -> Outcome {
        let name = Str::from(format!("{topic}-{number}"));
        when_ready(|| self.init_producer(Some(name.clone())))?;
        when_ready(|| self.produce(topic, 1, None, b"record"))?;
        when_ready(|| self.commit(name.clone(), topic, 1, &Str::new()))
    }
}
