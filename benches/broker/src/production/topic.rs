//! Creates a topic, and finds its leaders. The generator assumes that they do not move.

use super::connection::{Connection, Request};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

const CREATE_TOPICS: (i16, i16) = (19, 2);
const DELETE_TOPICS: (i16, i16) = (20, 1);
const METADATA: (i16, i16) = (3, 1);
const LIST_OFFSETS: (i16, i16) = (2, 1);
const TIMEOUT_MS: i32 = 50_000;
/// On busy cores, Kafka needs more than a minute to create 1,000 partitions.
const RETRY_FOR: Duration = Duration::from_secs(300);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// A topic with a replica of each partition on each node.
pub struct Topic {
    pub name: &'static str,
    /// HOST:PORT of each broker.
    pub brokers: Vec<String>,
    /// For each partition, the index of its leader in `brokers`.
    pub leaders: Vec<usize>,
}

impl Topic {
    /// Returns when all leaders serve.
    pub fn create(
        bootstrap: &str,
        name: &'static str,
        partitions: usize,
        nodes: u16,
    ) -> Result<Self> {
        let mut connection = Connection::open(bootstrap)?;
        retry(|| {
            let mut request = Request::new(CREATE_TOPICS);
            request.number(1).text(name).number(partitions).i16(nodes as i16);
            // No assignments, no settings, the timeout, and not only a validation.
            request.number(0).number(0).i32(TIMEOUT_MS).bytes(&[0]);
            let mut response = connection.call(&mut request)?;
            response.bytes(4 + 4)?; // throttle time, topics
            response.text()?;
            response.success("CreateTopics")
        })?;
        retry(|| {
            let topic = Self::find(&mut connection, name, nodes)?;
            ensure!(topic.leaders.len() == partitions, "{name} lacks partitions");
            topic.end_offsets()?;
            Ok(topic)
        })
    }

    pub fn delete(&self) -> Result<()> {
        let mut connection = Connection::open(self.brokers.first().context("a broker")?)?;
        let mut response = connection
            .call(Request::new(DELETE_TOPICS).number(1).text(self.name).i32(TIMEOUT_MS))?;
        response.bytes(4 + 4)?; // throttle time, topics
        response.text()?;
        response.success("DeleteTopics")
    }

    fn find(connection: &mut Connection, name: &'static str, nodes: u16) -> Result<Self> {
        let mut response = connection.call(Request::new(METADATA).number(1).text(name))?;
        let (mut ids, mut brokers) = (Vec::new(), Vec::new());
        for _ in 0..response.number()? {
            ids.push(response.i32()?);
            let host = std::str::from_utf8(response.text()?)?;
            brokers.push(format!("{host}:{}", response.i32()?));
            response.text()?; // rack
        }
        response.bytes(4 + 4)?; // controller, topics
        response.success("Metadata")?;
        response.text()?;
        response.bytes(1)?; // whether it is internal
        let mut leaders = vec![0; response.number()?];
        for _ in 0..leaders.len() {
            response.success("Metadata")?;
            let (partition, id) = (response.number()?, response.i32()?);
            let leader = ids.iter().position(|known| *known == id).context("a leader")?;
            *leaders.get_mut(partition).context("a known partition")? = leader;
            for _ in ["replicas", "in-sync replicas"] {
                let count = response.number()?;
                ensure!(count == usize::from(nodes), "a replica of {name} is not in sync");
                response.bytes(4 * count)?;
            }
        }
        Ok(Self { name, brokers, leaders })
    }

    /// The partitions that a broker leads.
    pub fn led_by(&self, broker: usize) -> impl Iterator<Item = usize> {
        (0..)
            .zip(&self.leaders)
            .filter(move |(_, leader)| **leader == broker)
            .map(|(index, _)| index)
    }

    /// The high watermark of each partition.
    pub fn end_offsets(&self) -> Result<Vec<i64>> {
        let mut ends = vec![0; self.leaders.len()];
        for (broker, address) in self.brokers.iter().enumerate() {
            let mut request = Request::new(LIST_OFFSETS);
            request.i32(-1).number(1).text(self.name).number(self.led_by(broker).count());
            for partition in self.led_by(broker) {
                request.number(partition).i64(-1);
            }
            let mut connection = Connection::open(address)?;
            let mut response = connection.call(&mut request)?;
            for _ in 0..response.partitions()? {
                let end = ends.get_mut(response.number()?).context("a known partition")?;
                response.success("ListOffsets")?;
                response.i64()?; // timestamp
                *end = response.i64()?;
            }
        }
        Ok(ends)
    }
}

/// Repeats a step that fails until a new cluster is ready.
pub fn retry<T>(mut step: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + RETRY_FOR;
    loop {
        match step() {
            Err(_) if Instant::now() < deadline => std::thread::park_timeout(RETRY_AFTER),
            done => return done,
        }
    }
}
