//! A fake broker that handles requests with a closure, over in-memory pipes or TCP.

// Each test file uses only a part of this module.
#![allow(dead_code)]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

use bytes::Bytes;
use headwater_client::{Address, ConnectFuture, Streams, Transport};
use headwater_protocol::header::{RequestHeader, ResponseHeader};
use headwater_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use headwater_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use headwater_protocol::wire::{Reader, Segment, Str, Writer};
use headwater_protocol::{ApiKey, Message};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// A request as the broker sees it.
pub struct ReceivedRequest {
    pub api: ApiKey,
    pub version: i16,
    pub body: Bytes,
    /// The index of the connection on which the request arrived, in the order in which connections were opened.
    pub connection: usize,
}

impl ReceivedRequest {
    pub fn decode<M: Message>(&self) -> M {
        M::decode(&mut Reader::new(self.body.clone()), self.version).unwrap()
    }

    /// Encodes `body` as a response in this request's version.
    pub fn respond<M: Message>(&self, body: &M) -> Reply {
        let mut writer = Writer::new();
        body.encode(&mut writer, self.version).unwrap();
        Reply::Body(joined(writer.finish_frame().unwrap()).split_off(4))
    }
}

/// The fake broker's reaction to a request.
pub enum Reply {
    /// Responds with this body.
    Body(Vec<u8>),
    /// Sends these raw bytes instead of a framed response.
    Raw(Vec<u8>),
    /// Closes the connection.
    Close,
    /// Sends no response.
    Silence,
}

pub type Handler = Arc<dyn Fn(&ReceivedRequest) -> Reply + Send + Sync>;

pub fn handler(answer: impl Fn(&ReceivedRequest) -> Reply + Send + Sync + 'static) -> Handler {
    Arc::new(answer)
}

fn joined(segments: Vec<Segment>) -> Vec<u8> {
    let memory = |segment: Segment| match segment {
        Segment::Memory(bytes) => bytes,
        Segment::External { .. } => panic!("no files here"),
    };
    segments.into_iter().map(memory).collect::<Vec<_>>().concat()
}

/// Serves one connection, writing each response in pieces of `piece` bytes.
pub async fn serve<S>(mut stream: S, handler: Handler, connection: usize, piece: usize)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    while let Ok(length) = stream.read_i32().await {
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        if stream.read_exact(&mut frame).await.is_err() {
            return;
        }
        let frame = Bytes::from(frame);
        let short = |at: usize| i16::from_be_bytes(frame[at..at + 2].try_into().unwrap());
        let (key, version) = (short(0), short(2));
        let api = ApiKey::from_code(key).unwrap();
        let mut reader = Reader::new(frame.clone());
        let header = RequestHeader::decode(&mut reader).unwrap();
        let received = ReceivedRequest { api, version, body: reader.into_rest(), connection };
        let bytes = match handler(&received) {
            Reply::Body(body) => {
                let mut writer = Writer::new();
                let response_header =
                    ResponseHeader { correlation_id: header.correlation_id, ..Default::default() };
                response_header.encode(&mut writer, api.response_header_version(version)).unwrap();
                let head = joined(writer.finish_frame().unwrap()).split_off(4);
                let length = i32::try_from(head.len() + body.len()).unwrap();
                [&length.to_be_bytes()[..], &head, &body].concat()
            }
            Reply::Raw(bytes) => bytes,
            Reply::Close => return,
            Reply::Silence => continue,
        };
        for part in bytes.chunks(piece) {
            if stream.write_all(part).await.is_err() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

/// A transport that connects to fake brokers over in-memory pipes, selecting the broker by its address.
#[derive(Clone, Default)]
pub struct MemoryTransport {
    brokers: Arc<Mutex<BTreeMap<String, Handler>>>,
    opened: Arc<Mutex<BTreeMap<String, usize>>>,
}

impl MemoryTransport {
    pub fn with(self, address: &str, handler: Handler) -> Self {
        self.brokers.lock().unwrap().insert(address.to_owned(), handler);
        self
    }

    /// The number of connections opened to a broker.
    pub fn opened(&self, address: &str) -> usize {
        self.opened.lock().unwrap().get(address).copied().unwrap_or(0)
    }
}

impl Transport for MemoryTransport {
    fn connect<'a>(&'a self, address: &'a Address, _timeout: Duration) -> ConnectFuture<'a> {
        let handler = self.brokers.lock().unwrap().get(&address.to_string()).cloned();
        Box::pin(async move {
            let handler = handler.ok_or(io::ErrorKind::ConnectionRefused)?;
            let connection = {
                let mut opened = self.opened.lock().unwrap();
                let count = opened.entry(address.to_string()).or_insert(0);
                *count += 1;
                *count - 1
            };
            let (ours, theirs) = tokio::io::duplex(4_096);
            tokio::spawn(serve(theirs, handler, connection, 1_024));
            let (reader, writer) = tokio::io::split(ours);
            Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
        })
    }
}

/// An ApiVersions response that offers versions 0 to 20 of each API in `apis`, and of ApiVersions itself.
pub fn api_versions(received: &ReceivedRequest, apis: &[ApiKey]) -> Reply {
    let api = |key: &ApiKey| ApiVersion {
        api_key: key.code(),
        min_version: 0,
        max_version: 20,
        ..Default::default()
    };
    let api_keys = apis.iter().chain(&[ApiKey::ApiVersions]).map(api).collect();
    received.respond(&ApiVersionsResponse { api_keys, ..Default::default() })
}

/// A Metadata response with two brokers, `one:1` and the controller `two:2`. Each requested topic has partitions 0 and
/// 1, led by brokers 1 and 2.
pub fn metadata(received: &ReceivedRequest) -> Reply {
    let broker = |id: i32, host: &'static str| MetadataResponseBroker {
        node_id: id,
        host: Str::from_static(host),
        port: id,
        ..Default::default()
    };
    let partition = |index: i32| MetadataResponsePartition {
        partition_index: index,
        leader_id: index + 1,
        leader_epoch: 0,
        replica_nodes: vec![index + 1],
        isr_nodes: vec![index + 1],
        ..Default::default()
    };
    let request: MetadataRequest = received.decode();
    let topics =
        request.topics.unwrap_or_default().into_iter().map(|topic| MetadataResponseTopic {
            name: topic.name,
            partitions: vec![partition(0), partition(1)],
            ..Default::default()
        });
    received.respond(&MetadataResponse {
        brokers: vec![broker(1, "one"), broker(2, "two")],
        controller_id: 2,
        topics: topics.collect(),
        ..Default::default()
    })
}
