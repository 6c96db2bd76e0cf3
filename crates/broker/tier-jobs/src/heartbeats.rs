//! Writes this cluster's heartbeat, and compares a starting broker with the stored one.
//!
//! A broker changes nothing in the store until it has shown that it is no copy of the owner. The generation cannot show
//! that, because a copy of a stopped cluster has it too.

use super::pool::Pool;
use super::watch::{Read, Watch};
use super::{Tier, stopping};
use crate::host::Shared;
use headwater_metadata::image::{BrokerImage, Image};
use headwater_tier::{
    Access, Error, ErrorKind, Guard, Heartbeat, Liveness, Member, Metadata, NAMED_TOPICS_MAX,
    Origin, Signs, check_writable,
};
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

/// The bounds of the time between two heartbeats. Between them it is one task interval. A take-over watches for four
/// of them, which must fit a command's timeout of 30 s.
const INTERVAL_MS: (u64, u64) = (2_000, 5_000);
/// The pause after a failed heartbeat.
const RETRY_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Heartbeats {
    /// Whether this broker has shown that it is no copy. From then on the generation decides alone.
    is_original: AtomicBool,
    /// The recorded generation when this broker had registered, or 0.
    first_generation: OnceLock<u64>,
    disks: OnceLock<Vec<String>>,
    watch: Mutex<Watch<Signs>>,
    turn: Mutex<Turn>,
    pool: Pool,
}

#[derive(Clone, Default)]
struct Turn {
    due_ms: u64,
    /// The id of the last heartbeat that this broker has read or written.
    seen: String,
    /// The newest broker epoch in that heartbeat, if this broker wrote it.
    written_epoch: Option<i64>,
}

/// The metadata, this broker, and all brokers.
type Members = (Arc<Image>, Member, Vec<Member>);

impl Tier {
    /// Call it only once this broker has registered.
    pub(super) fn tick_heartbeat(&self, image: &Image) {
        let state = &self.heartbeats;
        state.first_generation.get_or_init(|| generation_of(image));
        if !matches!(self.bucket.access(), Some(Access::Delete | Access::Write)) {
            return;
        }
        let turn = state.turn.lock().clone();
        // A new broker waits until the heartbeat lists it.
        let has_news = turn.written_epoch.is_some_and(|epoch| Some(epoch) != newest_epoch(image));
        if state.pool.is_idle() && (has_news || self.now_ms() >= turn.due_ms) {
            self.run(&state.pool, 1, move |tier| tier.take_turn(turn));
        }
    }

    fn take_turn(&self, Turn { mut seen, .. }: Turn) {
        let interval_ms =
            self.settings().remote_task_interval_ms.clamp(INTERVAL_MS.0, INTERVAL_MS.1);
        let began_ms = self.now_ms();
        let (pause_ms, written_epoch) = match self.beat(interval_ms, &mut seen) {
            Ok(written_epoch) => (interval_ms, written_epoch),
            Err(error) => {
                // The check reports the cause.
                self.suspect_store(&error);
                (RETRY_MS, None)
            }
        };
        *self.heartbeats.turn.lock() = Turn { due_ms: began_ms + pause_ms, seen, written_epoch };
    }

    /// Returns the newest broker epoch in the heartbeat, if this broker has written it.
    fn beat(&self, interval_ms: u64, seen: &mut String) -> Result<Option<i64>, Error> {
        let (image, me, brokers) = self.members()?.ok_or_else(stopping)?;
        let tiered = image.tier_topics().filter_map(|tier| image.topic(tier.topic_id));
        let mut names: Vec<&str> = tiered.map(|topic| &*topic.name).collect();
        names.sort_unstable();
        let named = names.iter().take(NAMED_TOPICS_MAX).map(|name| (*name).to_owned());
        let heartbeat = Heartbeat {
            cluster_id: self.cluster_id().to_owned(),
            store_id: image.tier_store().map(|store| store.id.to_string()),
            id: self.random_id().to_string(),
            written_ms: self.runtime.now().wall_ms,
            interval_ms,
            brokers,
            topics: (named.collect(), names.len()),
        };
        // A heartbeat is no change that calls for a new generation.
        let ignored = AtomicBool::new(false);
        let has_written =
            heartbeat.beat(&Guard::new(&**self.store()?, self, &ignored), &me, seen)?;
        Ok(newest_epoch(&image).filter(|_| has_written))
    }

    /// `None` until this broker has registered.
    fn members(&self) -> Result<Option<Members>, Error> {
        let members = |shared: &Arc<Shared>| {
            let image = Arc::clone(&shared.node.view().image);
            let listener = &shared.node.server().inter_broker_listener;
            let member = |broker: &BrokerImage| Member {
                id: broker.id.0,
                address: broker.endpoint(listener).map(|it| it.address()).unwrap_or_default(),
                incarnation: broker.incarnation_id.to_string(),
                disks: Vec::new(),
            };
            let own = member(shared.node.own_registration(&image)?);
            let disks = self.heartbeats.disks.get_or_init(|| shared.host.disk_ids()).clone();
            let all = image.brokers().map(|broker| member(broker)).collect();
            Some((image, Member { disks, ..own }, all))
        };
        self.with_node(members).ok_or_else(stopping)
    }

    /// Whether this broker is known to be no copy of the owner, or false while it cannot tell. Fails with `Outdated`
    /// for a copy. The cluster must have the store's generation.
    pub(super) fn is_original(&self) -> Result<bool, Error> {
        let state = &self.heartbeats;
        if state.is_original.load(Relaxed) {
            return Ok(true);
        }
        let found = self.compare_with_heartbeat().inspect_err(|_| self.forget_silence())?;
        if found {
            self.become_original();
        }
        Ok(found)
    }

    /// Call it after a take-over.
    pub(super) fn become_original(&self) {
        self.heartbeats.is_original.store(true, Relaxed);
        *self.heartbeats.turn.lock() = Turn::default();
    }

    /// Call it after a failed read, because an outage silences the owner too.
    pub(super) fn forget_silence(&self) {
        *self.heartbeats.watch.lock() = Watch::default();
    }

    fn compare_with_heartbeat(&self) -> Result<bool, Error> {
        let (store, began_ms) = (&**self.store()?, self.now_ms());
        let signs = Signs::read(store)?;
        let read = Read { began_ms, ended_ms: self.now_ms() };
        let Some(heartbeat) = signs.heartbeat() else { return Ok(true) };
        let Some((image, me, brokers)) = self.members()? else { return Ok(false) };
        // Only a broker that has passed this check renews the generation, or the operator.
        if self.heartbeats.first_generation.get().is_some_and(|it| *it != generation_of(&image)) {
            return Ok(true);
        }
        // The entries of this cluster's active brokers.
        let entries = || {
            let is_active = |id| image.brokers().any(|one| one.id.0 == id && one.is_active());
            brokers.iter().filter(move |it| is_active(it.id)).filter_map(|broker| {
                let is_it = |it: &&Member| (it.id, &it.address) == (broker.id, &broker.address);
                Some((broker, heartbeat.brokers.iter().find(is_it)?))
            })
        };
        let has_joined = entries().any(|(broker, entry)| broker.incarnation == entry.incarnation);
        match heartbeat.origin_of(&me) {
            Origin::Same => Ok(true),
            // The owner lists this broker at once, unless the store is full. A copied registration would not stay
            // active for so long.
            _ if has_joined => {
                let needed_ms = signs.silence_ms(store)?;
                Ok(self.heartbeats.watch.lock().silent_ms(signs, read) >= Some(needed_ms))
            }
            Origin::Moved => {
                let needed_ms = signs.silence_ms(store)?;
                let liveness = self.heartbeats.watch.lock().liveness(signs, read, needed_ms);
                if liveness.is_none() && check_writable(store, self).is_ok() {
                    self.heartbeats.watch.lock().wrote(self.now_ms());
                }
                Ok(liveness == Some(Liveness::Gone))
            }
            // A restarted broker of the owner will list this one.
            Origin::Other if entries().next().is_some() => Ok(false),
            Origin::Other => {
                let addresses =
                    Vec::from_iter(heartbeat.brokers.iter().map(|it| it.address.as_str()));
                let text = format!(
                    "the store's owner has its brokers at {}, on other disks, so this cluster is a copy of it. If \
                     the original is gone, run `headwater tier resume`",
                    addresses.join(", ")
                );
                Err(Error::new(ErrorKind::Outdated, text))
            }
        }
    }
}

fn generation_of(image: &Image) -> u64 {
    image.tier_store().map_or(0, |store| store.generation)
}

fn newest_epoch(image: &Image) -> Option<i64> {
    image.brokers().map(|broker| broker.epoch).max()
}
