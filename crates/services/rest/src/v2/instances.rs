//! The consumer instances of version 2, and their expiry.
//!
//! A consumer never commits by itself. The proxy commits only at a client's request, under the instance's lock. At
//! that time the consumer's positions lie behind exactly the records that answers have carried.

use super::source::Source;
use crate::call::Call;
use crate::format::Format;
use crate::limits::EXPIRY_INTERVAL;
use crate::refusal::{Outcome, Refusal, code};
use crate::server::Shared;
use headwater_consumer::{Consumer, ConsumerError, StartAt, TopicPartition};
use headwater_http::{Operation, Permissions, Principal, Resource};
use headwater_settings::{Charge, Holders, full_name};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex as Turns, OwnedMappedMutexGuard, OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout};

pub(super) struct Instance {
    pub consumer: Consumer,
    pub format: Format,
    /// Without it keys have `format` too.
    pub key_format: Option<Format>,
    pub source: Source,
    /// Whether a request for more records commits the earlier ones.
    pub commits: bool,
    pub fetch_wait: Duration,
    pub fetch_bytes_min: usize,
    /// An error that came behind the records of the last answer. The next fetch reports it.
    pub unreported: Option<Refusal>,
    /// Under a memory limit: whether the last answer was sent completely, and its first offset in each partition.
    pub last_page: Option<(watch::Receiver<bool>, BTreeMap<TopicPartition, i64>)>,
    /// The partitions that give no records until a seek, with the reasons.
    pub stopped: BTreeMap<TopicPartition, Refusal>,
    /// The partitions that are paused because the owner may not read them.
    pub paused: BTreeSet<TopicPartition>,
    pub used: Instant,
    /// It closes when the instance leaves the list.
    pub listed: watch::Receiver<()>,
}

impl Instance {
    /// Waits until the last answer is sent or cut off. In the second case the consumer goes back to its records.
    async fn settle_last_page(&mut self) {
        let Some((sent, firsts)) = &mut self.last_page else { return };
        if sent.wait_for(|is_sent| *is_sent).await.is_err() {
            for (partition, offset) in &*firsts {
                // The next owner of a lost partition begins at the group's offset.
                let _ = self.consumer.seek(partition, StartAt::Offset(*offset));
            }
        }
        self.last_page = None;
    }

    /// Gives the client's form of a poll's error, unless a seek has fixed it meanwhile.
    pub fn note(&mut self, error: ConsumerError) -> Option<Refusal> {
        let (ConsumerError::Damaged { partition, .. }
        | ConsumerError::OffsetOutOfRange { partition, .. }
        | ConsumerError::NoOffset { partition }
        | ConsumerError::TopicRecreated { partition, .. }
        | ConsumerError::Truncated { partition, .. }) = &error
        else {
            return Some(error.into());
        };
        if !self.consumer.handle().needs_seek(partition) {
            // No seek brings lost records back.
            return matches!(error, ConsumerError::Truncated { .. }).then(|| error.into());
        }
        let text = format_args!(
            "{error}. To go on, set the position of this partition with POST BASE_URI/positions, \
             or go to its first record with POST BASE_URI/positions/beginning"
        );
        let refusal = Refusal::new(code::KAFKA, text);
        self.stopped.insert(partition.clone(), refusal.clone());
        Some(refusal)
    }

    /// The reason why a partition is still stopped.
    pub fn obstacle(&mut self) -> Option<Refusal> {
        let handle = self.consumer.handle();
        self.stopped.retain(|partition, _| handle.needs_seek(partition));
        self.stopped.values().next().cloned()
    }
}

/// The caller, the group and the name. One user cannot reach the instances of another.
type Key = (Principal, String, String);
/// It is empty for a request that has waited while the instance ended.
type Slot = Arc<Turns<Option<Instance>>>;
/// The sender closes [`Instance::listed`].
type Listed = (Slot, watch::Sender<()>, Charge);

#[derive(Default)]
pub(crate) struct Instances(Mutex<BTreeMap<Key, Listed>>);

/// The sole use of an instance. Its idle time begins when this is dropped.
pub(super) struct Turn(OwnedMappedMutexGuard<Option<Instance>, Instance>);

impl Instances {
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// The memory of each user's instances in each group.
    pub fn holders(&self) -> Holders {
        let mut sums = BTreeMap::<String, usize>::new();
        for ((owner, group, _), (.., charge)) in &*self.0.lock() {
            *sums.entry(format!("{} in {group}", owner.as_str())).or_default() += charge.bytes();
        }
        sums.into_iter().collect()
    }

    pub(super) fn insert(
        &self,
        call: &Call,
        name: &str,
        create: impl FnOnce(watch::Receiver<()>) -> Outcome<Instance>,
    ) -> Outcome<()> {
        let (key, most) = (key(call, name), call.shared.config.instances_max);
        let mut all = self.0.lock();
        if all.contains_key(&key) {
            let message = format!("The consumer instance {name} exists already");
            return Err(Refusal::new(code::INSTANCE_EXISTS, message));
        }
        if all.len() >= most {
            let message = format!(
                "The proxy has {most} consumer instances ({})",
                full_name("rest", "consumer.instances.max")
            );
            return Err(Refusal::new(429, message));
        }
        let charge = call.charge_consumer(call.shared.config.has_instances_max)?;
        let (listing, listed) = watch::channel(());
        all.insert(key, (Arc::new(Turns::new(Some(create(listed)?))), listing, charge));
        Ok(())
    }

    /// A request that waits for records ends at once, and gives its records back.
    pub(super) async fn remove(&self, call: &Call) -> Outcome<Instance> {
        let slot = self.0.lock().remove(&key(call, call.name("instance"))).map(|(slot, ..)| slot);
        let mut instance = slot.ok_or_else(missing)?.lock().await.take().ok_or_else(missing)?;
        instance.settle_last_page().await;
        Ok(instance)
    }

    /// Lets all consumers leave their groups. It commits nothing, because the last answers may not have arrived.
    pub async fn close_all(&self) {
        let slots = std::mem::take(&mut *self.0.lock());
        let closing = slots.into_values().map(async |(slot, ..)| {
            if let Some(instance) = slot.lock().await.take() {
                // Only a commit could fail.
                let _ = instance.consumer.close().await;
            }
        });
        futures_util::future::join_all(closing).await;
    }
}

impl Call {
    /// Waits for the earlier requests to the path's instance.
    pub(super) async fn instance(&self) -> Outcome<Turn> {
        let key = key(self, self.name("instance"));
        let slot = self.shared.instances.0.lock().get(&key).map(|(slot, ..)| Arc::clone(slot));
        let guard = slot.ok_or_else(missing)?.lock_owned().await;
        let turn = OwnedMutexGuard::try_map(guard, Option::as_mut).map(Turn);
        let mut turn = turn.map_err(|_| missing())?;
        turn.settle_last_page().await;
        Ok(turn)
    }
}

/// Drops the instances that their clients have forgotten, and those whose owners may no longer read the group. It
/// commits nothing, because the last answer may not have arrived.
pub(crate) async fn expire(shared: Arc<Shared>) {
    while timeout(EXPIRY_INTERVAL, shared.stopped()).await.is_err() {
        let acls = permissions_of_any_owner(&shared).await;
        shared.instances.0.lock().retain(|(owner, group, name), (slot, ..)| {
            let Ok(mut instance) = slot.try_lock() else { return true };
            let is_denied = acls.as_ref().is_some_and(|acls| {
                let permissions = acls.of(owner.clone()).doing("keep a consumer instance");
                permissions.need(Operation::Read, Resource::Group(group)).is_err()
            });
            let is_forgotten = |it: &Instance| it.used.elapsed() >= shared.config.instance_timeout;
            if instance.take_if(|it| is_denied || is_forgotten(it)).is_some() {
                tracing::info!(?group, ?name, is_denied, "a consumer instance has expired");
            }
            instance.is_some()
        });
    }
}

/// `None` if there is no instance, or the ACLs cannot be read now.
async fn permissions_of_any_owner(shared: &Shared) -> Option<Permissions> {
    let owner = shared.instances.0.lock().keys().next()?.0.clone();
    timeout(EXPIRY_INTERVAL, shared.authorizer.permissions(&owner)).await.ok()?.ok()
}

fn key(call: &Call, name: &str) -> Key {
    (call.caller.principal().clone(), call.name("group").to_owned(), name.to_owned())
}

pub(super) fn missing() -> Refusal {
    Refusal::new(code::NO_INSTANCE, "Consumer instance not found.")
}

impl Deref for Turn {
    type Target = Instance;

    fn deref(&self) -> &Instance {
        &self.0
    }
}

impl DerefMut for Turn {
    fn deref_mut(&mut self) -> &mut Instance {
        &mut self.0
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.used = Instant::now();
    }
}
