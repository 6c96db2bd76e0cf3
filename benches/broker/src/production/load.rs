//! Runs all producers and the consumers at the tail on one thread.

use super::connection::{Connection, PATIENCE};
use super::consumer::{Fetched, Session};
use super::ledger::{Ledger, Sighting};
use super::producer::{self, Producer, Template};
use super::topic::Topic;
use anyhow::{Context, Result};
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::collections::VecDeque;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

/// Each producer has its own connection to each broker.
const PRODUCERS: usize = 200;
/// The consumers share the partitions, as a group does.
const CONSUMERS: usize = 10;
/// The most that an idempotent producer may have in flight on one connection.
const IN_FLIGHT_MAX: usize = 5;
/// Due batches are sent after at most so many sockets were read.
const EVENTS_MAX: usize = 32;

/// The amount and the shape of a load.
pub struct Load {
    pub batches_per_second: f64,
    pub seconds: u32,
    pub batch_records: u16,
    pub value_bytes: u16,
}

/// Sends each batch when it is due. Returns when all are acknowledged and read, or when nothing has arrived for a minute.
pub fn run(topic: &Topic, load: &Load) -> Result<Ledger> {
    let mut generator = Generator::connect(topic, load)?;
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    // The timeout of epoll is rounded up to milliseconds, which would add to each latency.
    let timer = rustix::time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
    let sockets = generator.links.iter().map(|link| link.connection.stream.as_fd());
    for (index, source) in (0..).zip(sockets.chain([timer.as_fd()])) {
        epoll::add(&poll, source, EventData::new_u64(index), EventFlags::IN)?;
    }
    let mut events = Vec::with_capacity(EVENTS_MAX);
    let mut is_timer_due = true;
    generator.began = Instant::now();
    while !generator.ledger.is_complete() {
        let next = generator.send_due()?;
        let now = generator.began.elapsed();
        if next.is_none() && now > generator.progress + PATIENCE {
            break;
        }
        if std::mem::take(&mut is_timer_due) {
            set_timer(&timer, next.map_or(PATIENCE, |due| due.saturating_sub(now)))?;
        }
        match epoll::wait(&poll, spare_capacity(&mut events), None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        for event in events.drain(..) {
            match event.data.u64() as usize {
                index if index < generator.links.len() => generator.receive(index)?,
                _ => is_timer_due = true,
            }
        }
    }
    Ok(generator.ledger)
}

/// This also clears the timer's last expiry.
fn set_timer(timer: &OwnedFd, after: Duration) -> Result<()> {
    // Zero would stop the timer.
    let it_value = after.max(Duration::from_nanos(1)).try_into()?;
    let once = Itimerspec { it_interval: Timespec::default(), it_value };
    rustix::time::timerfd_settime(timer, TimerfdTimerFlags::empty(), &once)?;
    Ok(())
}

struct Generator<'a> {
    topic: &'a Topic,
    template: Template,
    producers: Vec<Producer>,
    /// First those of the producers, by producer and then by broker.
    links: Vec<Link>,
    ledger: Ledger,
    /// The key of the first batch that is not due yet.
    next: usize,
    began: Instant,
    /// When a batch was last acknowledged or read.
    progress: Duration,
}

/// A client's connection to one broker.
struct Link {
    connection: Connection,
    /// Only a consumer has one.
    session: Option<Session>,
    /// The keys of a producer's due batches that are not acknowledged. The first `in_flight` of them were sent.
    queue: VecDeque<usize>,
    in_flight: usize,
}

impl<'a> Generator<'a> {
    fn connect(topic: &'a Topic, load: &Load) -> Result<Self> {
        let (partitions, measured) =
            (topic.leaders.len(), Duration::from_secs(load.seconds.into()));
        let ledger = Ledger::new(load.batches_per_second, measured, PRODUCERS, partitions);
        let link = |connection, session| Link {
            connection,
            session,
            queue: VecDeque::new(),
            in_flight: 0,
        };
        let (mut producers, mut links) = (Vec::new(), Vec::new());
        for _ in 0..PRODUCERS {
            for address in &topic.brokers {
                links.push(link(Connection::open(address)?, None));
            }
            let last = links.last_mut().context("a broker")?;
            producers.push(Producer::new(&mut last.connection, partitions)?);
        }
        let ends = topic.end_offsets()?;
        for consumer in 0..CONSUMERS {
            for (broker, address) in topic.brokers.iter().enumerate() {
                let own =
                    topic.led_by(broker).filter(|partition| partition % CONSUMERS == consumer);
                let offsets = own.filter_map(|partition| Some((partition, *ends.get(partition)?)));
                let mut session = Session::new(topic.name, offsets.collect());
                let mut connection = Connection::open(address)?;
                connection.send(&mut session.request())?;
                links.push(link(connection, Some(session)));
            }
        }
        let template = Template::new(load.batch_records, load.value_bytes);
        let (began, progress) = (Instant::now(), Duration::ZERO);
        Ok(Self { topic, template, producers, links, ledger, next: 0, began, progress })
    }

    /// Hands the batches that are due to their connections, and tells when the next one is due.
    fn send_due(&mut self) -> Result<Option<Duration>> {
        let now = self.began.elapsed();
        while let Some(entry) = self.ledger.entry(self.next) {
            if entry.due > now {
                return Ok(Some(entry.due));
            }
            let leader = self.topic.leaders.get(entry.partition).context("a leader")?;
            let index = entry.producer * self.topic.brokers.len() + leader;
            self.links.get_mut(index).context("a link")?.queue.push_back(self.next);
            self.next += 1;
            self.send_queued(index)?;
        }
        Ok(None)
    }

    fn send_queued(&mut self, index: usize) -> Result<()> {
        let link = self.links.get_mut(index).context("a link")?;
        while link.in_flight < IN_FLIGHT_MAX
            && let Some(&key) = link.queue.get(link.in_flight)
        {
            let entry = self.ledger.entry(key).context("a scheduled batch")?;
            let producer = self.producers.get_mut(entry.producer).context("a producer")?;
            entry.checksum = self.template.stamp(producer, entry.partition, key as u64)?;
            link.connection.send(&mut self.template.request(self.topic.name, entry.partition))?;
            link.in_flight += 1;
        }
        Ok(())
    }

    /// Reads a socket that is readable.
    fn receive(&mut self, index: usize) -> Result<()> {
        let link = self.links.get_mut(index).context("a link")?;
        link.connection.receive()?;
        let time = self.began.elapsed();
        while let Some(response) = link.connection.response() {
            if let Some(session) = &mut link.session {
                session.handle(response, |Fetched { partition, offset, batch }| {
                    self.progress = time;
                    let (key, checksum) = (self.template.key_of(batch)?, producer::checksum(batch));
                    self.ledger.read(key as usize, partition, checksum, Sighting { time, offset })
                })?;
                link.connection.send(&mut session.request())?;
            } else {
                let offset = producer::acknowledged(response)?;
                let key = link.queue.pop_front().context("a response without a request")?;
                link.in_flight -= 1;
                self.progress = time;
                self.ledger.acknowledge(key, Sighting { time, offset })?;
            }
        }
        self.send_queued(index)
    }
}
