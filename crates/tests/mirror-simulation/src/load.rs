//! The applications: a producer, a transactional producer and two groups. They record what the cluster has promised.

use crate::context::{self, Checked, ensure, pause};
use crate::site::{self, Attempt, Entries, Entry, Site, all_ok};
use crate::store::with_bucket;
use crate::topics::{CONSUMED, LASTING, PARTITIONS, TABLE};
use headwater_client::AdminClient;
use headwater_client::admin::{AlterGroupOffsets, CommittedOffset, PartitionKey};
use headwater_producer::{
    Delivery, Producer, ProducerConfig, Record, TransactionalConfig, TransactionalProducer,
};
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, SECOND};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};

pub const GROUPS: [&str; 2] = ["billing", "search"];
/// The keys from this one on also get tombstones.
pub const FIRST_DELETED_KEY: u8 = 8;
const KEYS: u64 = 16;

/// The values from this one on are written to a copy of a cluster.
const FIRST_FOREIGN_VALUE: u64 = 1 << 62;
const VALUES_PER_COPY: u64 = 1 << 32;

const STAYS_AVAILABLE: &str = "a copy does not delay the writes of a site without faults";
/// The longest time that such a site takes for a round of writes.
const WRITE_TIME_MAX: Micros = 3 * SECOND;

/// The serial number of the copy that a value was written to.
pub fn copy_of(value: u64) -> Option<u64> {
    Some(value.checked_sub(FIRST_FOREIGN_VALUE)? / VALUES_PER_COPY)
}

/// The acknowledged records of each partition.
pub type Ledger = BTreeMap<PartitionKey, Entries>;

/// The promises that the applications have received.
#[derive(Default)]
pub struct History {
    /// The records that the active site must have.
    pub ledger: Ledger,
    /// The values that each group has processed, at any site.
    pub processed: BTreeSet<(&'static str, u64)>,
    /// The highest log start that each group has found, and so jumped to.
    pub starts: BTreeMap<(&'static str, PartitionKey), i64>,
    /// Whether a request has failed since the applications started, so that it may still take effect.
    pub has_unknown_outcome: bool,
    last_value: u64,
}

impl History {
    /// The history of the applications that use a copy of a cluster.
    pub fn of_copy(serial: u64) -> Self {
        Self { last_value: FIRST_FOREIGN_VALUE + serial * VALUES_PER_COPY, ..Self::default() }
    }
}

pub type SharedHistory = Rc<RefCell<History>>;

/// The running applications.
pub struct Load {
    is_stopping: Rc<Cell<bool>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Load {
    pub fn start(site: Site, history: &SharedHistory) -> Self {
        history.borrow_mut().has_unknown_outcome = false;
        let is_stopping = Rc::<Cell<bool>>::default();
        let application =
            || Application { site, history: history.clone(), is_stopping: is_stopping.clone() };
        let tasks = vec![
            spawn_local(application().repeat(Application::produce)),
            spawn_local(application().repeat(Application::transact)),
            spawn_local(application().repeat(Application::consume)),
        ];
        Self { is_stopping, tasks }
    }

    /// Waits until all applications have finished their requests.
    pub async fn stop(self) {
        self.is_stopping.set(true);
        for task in self.tasks {
            // The panic hook reports a panic.
            drop(task.await);
        }
    }

    /// Kills the applications.
    pub fn kill(self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

struct Application {
    site: Site,
    history: SharedHistory,
    is_stopping: Rc<Cell<bool>>,
}

impl Application {
    /// Runs `work` again after each error.
    async fn repeat(self, work: impl AsyncFn(&Self) -> Attempt) {
        while self.continues_after(500 * MS).await {
            if let Err(error) = work(&self).await {
                tracing::debug!("LOAD {error}");
                self.history.borrow_mut().has_unknown_outcome = true;
            }
        }
    }

    async fn continues_after(&self, pause_max: Micros) -> bool {
        if !self.is_stopping.get() {
            pause(below(pause_max)).await;
        }
        !self.is_stopping.get()
    }

    async fn produce(&self) -> Attempt {
        let producer = Producer::new(producer_config(self.site))?;
        while self.continues_after(400 * MS).await {
            let topics: Vec<_> = (0..3).filter_map(|_| pick(&LASTING)).collect();
            let (began, send) =
                (context::now(), async |it: Record<'_>| Ok(producer.send(it).await?));
            let outcome = write(&self.history, &topics, send).await;
            self.check_availability(began, &outcome).unwrap_or_else(context::report);
            outcome?;
        }
        Ok(())
    }

    fn check_availability(&self, began: Micros, outcome: &Attempt) -> Checked {
        let is_calm = with_bucket(self.site.index, |it| it.ownership.is_undisturbed_since(began));
        if !is_calm || !context::with(|context| context.has_copy) {
            return Ok(());
        }
        context::count("writes timed beside a copy");
        let time = context::now() - began;
        ensure(outcome.is_ok() && time <= WRITE_TIME_MAX, STAYS_AVAILABLE, || {
            format!("site {} answers {outcome:?} after {} ms", self.site.index, time / MS)
        })
    }

    async fn transact(&self) -> Attempt {
        let config = TransactionalConfig::new(producer_config(self.site), "orders");
        let config = config.timeout(Duration::from_secs(10));
        let mut producer = TransactionalProducer::with_config(config).await?;
        while self.continues_after(1_500 * MS).await {
            let transaction = producer.begin();
            let send = async |record: Record<'_>| Ok(transaction.send(record).await?);
            write(&self.history, &CONSUMED, send).await?;
            self.continues_after(1_000 * MS).await;
            if chance(700) { transaction.commit().await? } else { transaction.abort().await? }
        }
        Ok(())
    }

    async fn consume(&self) -> Attempt {
        let admin = self.site.admin();
        while self.continues_after(1_000 * MS).await {
            let (group, topic) = pick(&GROUPS).zip(pick(&CONSUMED)).ok_or("no group")?;
            self.poll(&admin, group, any_partition(topic)).await?;
        }
        Ok(())
    }

    /// Processes some records from the group's committed offset on, and commits.
    async fn poll(&self, admin: &AdminClient, group: &'static str, key: PartitionKey) -> Attempt {
        let from = site::offsets(admin, group).await?.get(&key).copied().unwrap_or(0);
        let log = site::read(admin, &key, from).await?;
        let mut next = from.max(log.start);
        {
            let History { processed, starts, .. } = &mut *self.history.borrow_mut();
            let start = starts.entry((group, key.clone())).or_default();
            *start = log.start.max(*start);
            for (offset, entry) in log.entries.into_iter().take(40) {
                if let Entry::Record { value: Some(value), .. } = entry {
                    processed.insert((group, value));
                }
                next = offset + 1;
            }
        }
        let offsets = [(key, CommittedOffset::new(next))].into();
        all_ok(
            admin.alter_group_offsets(AlterGroupOffsets { group: group.into(), offsets }).await,
            None,
        )?;
        context::count("offsets committed");
        Ok(())
    }
}

fn below(end: u64) -> u64 {
    context::draw(|random| random.below(end))
}

fn chance(per_mille: u64) -> bool {
    context::draw(|random| random.per_mille(per_mille))
}

fn pick<T: Copy>(all: &[T]) -> Option<T> {
    context::draw(|random| random.pick(all).copied())
}

fn any_partition(topic: &str) -> PartitionKey {
    let has_grown = context::with(|context| context.grown_topics.contains(topic));
    let index = below(u64::from(PARTITIONS.unsigned_abs()) + u64::from(has_grown));
    PartitionKey::new(topic, i32::try_from(index).unwrap_or(0))
}

fn producer_config(site: Site) -> ProducerConfig {
    ProducerConfig::new(site.bootstrap())
        .request_timeout(Duration::from_secs(8))
        .delivery_timeout(Duration::from_secs(15))
        .block_max(Duration::from_secs(10))
}

/// Writes a few records to a topic with a new producer.
pub async fn write_once(site: Site, history: &SharedHistory, topic: &str) -> Attempt {
    let attempt = async || {
        let producer = Producer::new(producer_config(site))?;
        write(history, &[topic; 3], async |record| Ok(producer.send(record).await?)).await
    };
    attempt().await.inspect_err(|_| history.borrow_mut().has_unknown_outcome = true)
}

/// Writes a few records to one partition of each topic, and adds the acknowledged ones to the ledger.
async fn write(
    history: &SharedHistory,
    topics: &[&str],
    send: impl AsyncFn(Record<'_>) -> Attempt<Delivery>,
) -> Attempt {
    let mut sent = Vec::new();
    for &topic in topics {
        let partition = any_partition(topic);
        for _ in 0..=below(4) {
            let key = u8::try_from(below(KEYS))?;
            let value = (topic != TABLE || key < FIRST_DELETED_KEY || chance(600)).then(|| {
                let last = &mut history.borrow_mut().last_value;
                *last += 1;
                *last
            });
            let (key_bytes, value_bytes) = ([key], value.map(u64::to_be_bytes));
            let record = Record::to(topic).partition(partition.partition).key(&key_bytes);
            let record = match &value_bytes {
                Some(bytes) => record.value(bytes),
                None => record,
            };
            sent.push((partition.clone(), Entry::Record { key, value }, send(record).await?));
        }
    }
    let mut outcome = Ok(());
    for (partition, entry, delivery) in sent {
        match delivery.await {
            Ok(written) => {
                let ledger = &mut history.borrow_mut().ledger;
                let written = written.offset.map(|offset| (offset.0, entry));
                ledger.entry(partition).or_default().extend(written);
                context::count("records acknowledged");
            }
            Err(error) => outcome = Err(error.into()),
        }
    }
    outcome
}
