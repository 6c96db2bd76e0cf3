//! A consumer's fetch without a session. It reads all its partitions, and registers with each of them to wait. After a
//! wake it reads again, except for partitions that were empty and have not changed.

use super::Scope;
use super::read_partition::PartitionResult;
use super::read_pass::{ReadOptions, ReadPass};
use super::response::ResponseBuilder;
use crate::call::Call;
use crate::clients::fetch_session::{NO_SESSION, PartitionFetch};
use crate::partition::{ColdData, Partition};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::Ticket;
use std::sync::Arc;

pub(super) struct Sessionless {
    requested: Vec<PartitionFetch>,
    /// The partitions with which the fetch is registered, in the order of `requested`. Empty until it is parked.
    registered: Vec<Option<Arc<Partition>>>,
    /// The results of the last read that had no records, in the order of `requested`.
    empty: Vec<Option<PartitionResult>>,
}

impl Sessionless {
    pub fn new(requested: Vec<PartitionFetch>) -> Self {
        Self { requested, registered: Vec::new(), empty: Vec::new() }
    }
}

impl Scope for Sessionless {
    fn read(&mut self, call: &Call<'_>, options: &ReadOptions, cold: ColdData) -> ReadPass {
        let mut pass = ReadPass::with_capacity(self.requested.len());
        let consumer = options.consumer(call, cold);
        let mut cached = self.empty.iter_mut();
        for requested in &self.requested {
            if let Some(one) = cached.next().and_then(Option::take) {
                pass.results.push(one);
            } else if let Some(one) = pass.read(call, options, &consumer, requested, None) {
                pass.results.push(one);
            }
        }
        pass
    }

    fn park(&mut self, pass: ReadPass, ticket: Ticket) -> bool {
        let mut is_current = true;
        if self.registered.is_empty() {
            self.registered.extend(pass.results.iter().map(|one| {
                let partition = one.partition.as_ref()?;
                is_current &= partition.register_reader(ticket) == one.status.changes_count;
                Some(Arc::clone(partition))
            }));
        }
        // Results with records hold files open, and those from tiered storage change without a notification.
        let is_empty =
            |one: &PartitionResult| !one.status.is_remote && one.result.is_ok() && one.bytes() == 0;
        self.empty = pass.results.into_iter().map(|one| Some(one).filter(is_empty)).collect();
        is_current
    }

    fn resume(&mut self, ticket: Option<Ticket>) {
        let Some(ticket) = ticket else { return self.empty.clear() };
        // Register before the read, so that a change after it wakes the fetch again.
        for (partition, last) in self.registered.iter().zip(&mut self.empty) {
            let changes_count = partition.as_ref().map(|one| one.register_reader(ticket));
            last.take_if(|last| Some(last.status.changes_count) != changes_count);
        }
    }

    fn respond(&self, call: &mut Call<'_>, options: &ReadOptions, pass: ReadPass) -> FetchResponse {
        let mut response = ResponseBuilder::new(options.isolation);
        for (requested, one) in self.requested.iter().zip(pass.results) {
            response.add(call, &requested.key, one);
        }
        response.finish(call, NO_SESSION)
    }

    fn unregister(&mut self, ticket: Ticket) {
        self.registered.drain(..).flatten().for_each(|partition| partition.stop_waiting(ticket));
    }
}
