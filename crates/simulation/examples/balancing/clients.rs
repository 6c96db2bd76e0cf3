//! Producers that remember each acknowledged record, and plain requests for the checks.

use crate::Attempt;
use crate::world::World;
use bytes::{Buf, Bytes, BytesMut};
use headwater_protocol::Request;
use headwater_protocol::header::{decode_response, encode_request};
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ReceivedBatches};
use headwater_protocol::wire::{Reader, Records, Writer};
use headwater_simulation::Micros;
use headwater_simulation::faults::Side;
use headwater_simulation::internal::{
    ClientId, Clock, Ends, MachineId, Party, Piece, PipeId, Port, SECOND,
};
use headwater_types::PartitionIndex;
use std::collections::{BTreeMap, BTreeSet};

/// A version of Produce and Fetch with topic names.
const VERSION: i16 = 9;
/// The size of the number at the start of each value.
const NUMBER_BYTES: usize = 16;

/// A topic and the number of a partition.
pub type Key = (&'static str, i32);

/// The offset and text of some records.
type Texts = BTreeSet<(i64, String)>;

/// The writes of one producer.
#[derive(Clone, Copy)]
pub struct Load {
    pub key: Key,
    pub acks: i16,
    pub value_bytes: usize,
    /// It writes at each of so many turns.
    pub turns: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub key: Key,
    pub acks: i16,
    pub number: u64,
    pub offset: i64,
    pub broker: MachineId,
    pub at: Micros,
}

impl Write {
    /// The start of the record's value, which no other record has.
    pub fn text(&self) -> String {
        format!("record-{:09}", self.number)
    }
}

/// A connection with at most one request in flight.
struct Connection {
    pipe: PipeId,
    is_open: bool,
    unsent: Option<Bytes>,
    received: BytesMut,
    response: Option<Bytes>,
    write: Option<Write>,
}

#[derive(Default)]
pub struct Clients {
    pub loads: Vec<Load>,
    pub acknowledged: Vec<Write>,
    /// Each partition has its own connection to each broker.
    connections: BTreeMap<(Key, MachineId), Connection>,
    turns: u64,
    writes: u64,
}

impl World {
    fn leader(&self, (topic, index): Key) -> Option<MachineId> {
        let partition = self.image.topic_named(topic)?.partition(PartitionIndex(index))?;
        MachineId::of_broker(partition.leader?)
    }

    /// Lets the producers write. They know the newest metadata, and do not retry.
    pub fn produce(&mut self) {
        self.clients.turns += 1;
        for load in self.clients.loads.clone() {
            if self.clients.turns.is_multiple_of(load.turns)
                && let Err(error) = self.send_record(load)
            {
                self.violations.push(error.to_string());
            }
        }
    }

    /// Returns the record's number, unless the partition has no leader or a request in flight.
    pub fn send_record(&mut self, load: Load) -> Attempt<Option<u64>> {
        let Load { key, acks, .. } = load;
        let Some(broker) = self.leader(key) else { return Ok(None) };
        if self.clients.connections.get(&(key, broker)).is_some_and(|it| it.write.is_some()) {
            return Ok(None);
        }
        self.clients.writes += 1;
        let (number, at) = (self.clients.writes, self.now());
        let write = Write { key, acks, number, offset: -1, broker, at };
        let mut value = write.text().into_bytes();
        value.resize(load.value_bytes.max(NUMBER_BYTES), 0);
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let timestamp = Clock::default().now(at).wall_ms;
        batch.push(NewRecord { timestamp, value: Some(&value), ..NewRecord::default() })?;
        let records = Some(Records::in_memory(batch.finish()?.into_bytes()));
        let partition = PartitionProduceData { index: key.1, records, ..Default::default() };
        let (name, partition_data) = (key.0.into(), vec![partition]);
        let topic_data = vec![TopicProduceData { name, partition_data, ..Default::default() }];
        let request = ProduceRequest { acks, timeout_ms: 2_000, topic_data, ..Default::default() };
        self.send(key, broker, &request, Some(write))?;
        Ok(Some(number))
    }

    /// Whether a partition takes a record with `acks=all`, after some attempts.
    pub fn write(&mut self, key: Key, value_bytes: usize) -> Attempt<bool> {
        for _ in 0..4 {
            let number = self.send_record(Load { key, acks: -1, value_bytes, turns: 1 })?;
            let is_done = |world: &Self| {
                world.clients.acknowledged.iter().rev().take(9).any(|it| Some(it.number) == number)
            };
            if self.run_until(SECOND, is_done) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads a partition's first offset, and the offset and text of each committed record. `None` without a leader.
    pub fn read(&mut self, key: Key) -> Attempt<Option<(i64, Texts)>> {
        let Some(broker) = self.leader(key) else { return Ok(None) };
        let view = self.machines.get(broker.0).and_then(|it| it.node()).map(|node| node.view());
        let id = self.image.topic_id(key.0).unwrap_or_default();
        let ends = view.and_then(|view| view.partition(id, key.1)?.status().ends);
        let Some(start) = ends.map(|ends| ends.log_start.0) else { return Ok(None) };
        let (mut records, mut next) = (BTreeSet::new(), start);
        loop {
            let partitions = vec![FetchPartition {
                partition: key.1,
                fetch_offset: next,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }];
            let topics = vec![FetchTopic { topic: key.0.into(), partitions, ..Default::default() }];
            let request =
                FetchRequest { replica_id: -1, session_epoch: -1, topics, ..Default::default() };
            self.send(key, broker, &request, None)?;
            self.run_until(5 * SECOND, |world| {
                world.clients.connections.get(&(key, broker)).is_none_or(|it| it.response.is_some())
            });
            let connection = self.clients.connections.get_mut(&(key, broker));
            let frame =
                connection.and_then(|it| it.response.take()).ok_or("a fetch is answered")?;
            let (_, response) = decode_response::<FetchRequest>(&mut Reader::new(frame), VERSION)?;
            let mut partitions = response.responses.into_iter().flat_map(|it| it.partitions);
            let Some(data) = partitions.next().filter(|it| it.error_code == 0) else {
                return Ok(None);
            };
            let (position, bytes) = (next, data.records.and_then(Records::into_memory));
            for batch in ReceivedBatches::parse_fetched(bytes.unwrap_or_default()).batches {
                for record in batch.validate()?.records(1 << 20)?.views() {
                    let record = record?;
                    let text = record.value.and_then(|it| it.get(..NUMBER_BYTES));
                    let text = String::from_utf8_lossy(text.unwrap_or_default()).into_owned();
                    records.insert((record.offset.0, text));
                    next = next.max(record.offset.0 + 1);
                }
            }
            if next == position {
                return Ok(Some((start, records)));
            }
        }
    }

    fn send<R: Request + 'static>(
        &mut self,
        key: Key,
        server: MachineId,
        request: &R,
        write: Option<Write>,
    ) -> Attempt {
        let mut writer = Writer::new();
        encode_request(&mut writer, request, VERSION, 0, None)?;
        let body = writer.into_bytes()?;
        let frame = [&i32::try_from(body.len())?.to_be_bytes(), &*body].concat();
        let now = self.now();
        let connection = self.clients.connections.entry((key, server)).or_insert_with(|| {
            let ends = Ends { client: Party::Client(ClientId(0)), server, port: Port::Broker };
            let (pipe, arrival) = self.network.connect(now, ends);
            self.arrivals.push(arrival);
            let received = BytesMut::new();
            Connection { pipe, is_open: false, unsent: None, received, response: None, write: None }
        });
        (connection.unsent, connection.write) = (Some(frame.into()), write);
        if let Some(frame) = connection.unsent.take_if(|_| connection.is_open) {
            self.network.send(now, connection.pipe, Side::Client, frame, &mut self.arrivals);
        }
        Ok(())
    }

    pub fn receive(&mut self, pipe: PipeId, piece: &Piece) {
        let (now, connections) = (self.now(), &mut self.clients.connections);
        let Some(connection) = connections.values_mut().find(|it| it.pipe == pipe) else { return };
        match piece {
            Piece::Open => {
                connection.is_open = true;
                if let Some(frame) = connection.unsent.take() {
                    self.network.send(now, pipe, Side::Client, frame, &mut self.arrivals);
                }
            }
            Piece::Bytes(bytes) => {
                connection.received.extend_from_slice(bytes);
                let length = connection.received.first_chunk().copied().map(u32::from_be_bytes);
                if length.is_none_or(|length| connection.received.len() < length as usize + 4) {
                    return;
                }
                let mut frame = connection.received.split().freeze();
                frame.advance(4);
                match connection.write.take() {
                    Some(write) => self.clients.acknowledged.extend(acknowledged(write, frame)),
                    None => connection.response = Some(frame),
                }
            }
            Piece::End => {
                connections.retain(|_, it| it.pipe != pipe);
                self.close(pipe, Side::Client);
            }
        }
    }
}

fn acknowledged(write: Write, frame: Bytes) -> Option<Write> {
    let (_, response) = decode_response::<ProduceRequest>(&mut Reader::new(frame), VERSION).ok()?;
    let result = response.responses.first()?.partition_responses.first()?;
    (result.error_code == 0).then_some(Write { offset: result.base_offset, ..write })
}
