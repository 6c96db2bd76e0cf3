//! Keeps the method names of earlier releases working.

use crate::{Machine, Output, Shard, Timers, Turn};
use headwater_types::Now;

impl<M: Machine> Shard<M> {
    /// The former name of [`Self::notify`].
    pub fn learn(
        &mut self,
        now: Now,
        cluster: &M::World,
        notification: M::News,
    ) -> Output<M::Response, M::Event> {
        self.notify(now, cluster, notification)
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// The former name of [`Self::schedule`].
    pub fn remind(&mut self, name: K, at_ms: u64) {
        self.schedule(name, at_ms)
    }
}

impl<'a, M: Machine> Turn<'a, M> {
    /// The former name of [`Self::report`].
    pub fn tell(&mut self, event: M::Event) {
        self.report(event)
    }
}
