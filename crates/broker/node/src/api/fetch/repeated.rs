//! A fetch without a session that lists many partitions, as each fetch of librdkafka does.
//!
//! The connection keeps a session that the client knows nothing of, so that the fetch reads only the partitions that
//! are due. The response still lists all partitions, the idle ones with their known offsets.

use super::Scope;
use super::read_partition::PartitionResult;
use super::read_pass::{ReadOptions, ReadPass};
use super::response::ResponseBuilder;
use crate::call::Call;
use crate::clients::consumer_session::{ReportedOffsets, Visited};
use crate::clients::fetch_session::{NO_SESSION, PartitionFetch, SessionFetch};
use crate::partition::ColdData;
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::Ticket;

pub(super) struct Repeated {
    session: SessionFetch,
    requested: Vec<PartitionFetch>,
    /// The offsets in the last response, in the order of `requested`.
    reported: Vec<Option<ReportedOffsets>>,
}

impl Repeated {
    /// Returns the partitions if the fetch must read them all.
    pub fn begin(
        call: &mut Call<'_>,
        requested: Vec<PartitionFetch>,
    ) -> Result<Self, Vec<PartitionFetch>> {
        let clients = &call.node.clients;
        let (total, total_max) = (&clients.implicit_partitions, clients.implicit_partitions_max);
        match call.implicit_session.as_mut().and_then(|own| own.begin(&requested, total, total_max))
        {
            Some((session, reported)) => Ok(Self { session, requested, reported }),
            None => Err(requested),
        }
    }
}

impl Scope for Repeated {
    fn read(&mut self, call: &Call<'_>, options: &ReadOptions, cold: ColdData) -> ReadPass {
        self.session.read(call, options, cold)
    }

    fn park(&mut self, pass: ReadPass, ticket: Ticket) -> bool {
        self.session.park(pass, ticket)
    }

    fn respond(&self, call: &mut Call<'_>, options: &ReadOptions, pass: ReadPass) -> FetchResponse {
        // The pass has one result for each partition that it has left due, in the order of the request.
        let (mut results, mut read) = (pass.results.into_iter(), Vec::new());
        if let Some(mut session) = self.session.lock() {
            session.visit_due(|entry, _| {
                let Some(one) = results.next() else { return Visited::Due };
                let visited = if one.status.is_idle { Visited::Idle } else { Visited::Due };
                entry.reported = one.offsets();
                read.push((entry.position(), one));
                visited
            });
        }
        let mut read = read.into_iter().peekable();
        let mut response = ResponseBuilder::new(options.isolation);
        for (position, (requested, reported)) in
            (0..).zip(self.requested.iter().zip(&self.reported))
        {
            let one = read.next_if(|(at, _)| *at == position).map(|(_, one)| one);
            let idle = || reported.map(|offsets| PartitionResult::idle(requested.offset, offsets));
            if let Some(one) = one.or_else(idle) {
                response.add(call, &requested.key, one);
            }
        }
        response.finish(call, NO_SESSION)
    }
}
