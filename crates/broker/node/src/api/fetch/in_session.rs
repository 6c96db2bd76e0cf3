//! A consumer's fetch in a session. It reads only the partitions that are due: see
//! [`crate::clients::consumer_session`].

use super::Scope;
use super::read_pass::{ReadOptions, ReadPass};
use super::response::ResponseBuilder;
use crate::authorizer::{Operation, Resource, Verdict};
use crate::call::Call;
use crate::clients::consumer_session::{ReadConditions, SessionPartitions, Visited};
use crate::clients::fetch_session::SessionFetch;
use crate::partition::ColdData;
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::Ticket;
use std::sync::Arc;

impl Scope for SessionFetch {
    fn read(&mut self, call: &Call<'_>, options: &ReadOptions, cold: ColdData) -> ReadPass {
        let mut pass = ReadPass::default();
        let Some(mut session) = self.lock() else { return pass };
        find_due(call, options, &mut session);
        let consumer = options.consumer(call, cold);
        let may_revoke = !call.node.authorizer().allows_all();
        let mut allowed_topics = std::mem::take(&mut session.allowed_topics);
        session.visit_due(|entry, subscriber| {
            let read = pass.read(call, options, &consumer, &entry.requested, Some(subscriber));
            let Some(one) = read else { return Visited::Due };
            if let Some(partition) = &one.partition {
                entry.watch(partition);
                if may_revoke && one.status.is_idle {
                    allowed_topics.insert(Arc::clone(partition.name()));
                }
            }
            if one.status.is_idle && one.offsets() == entry.reported {
                return Visited::Idle;
            }
            pass.results.push(one);
            Visited::Due
        });
        session.allowed_topics = allowed_topics;
        pass.has_idle = session.has_idle();
        pass
    }

    fn park(&mut self, _: ReadPass, ticket: Ticket) -> bool {
        self.lock().is_some_and(|session| session.updates.park(ticket))
    }

    /// The response omits unchanged partitions (KIP-227). In a new session all count as changed.
    fn respond(&self, call: &mut Call<'_>, options: &ReadOptions, pass: ReadPass) -> FetchResponse {
        let mut response = ResponseBuilder::new(options.isolation);
        if let Some(mut session) = self.lock() {
            // The pass has one result for each partition that it has left due.
            let mut results = pass.results.into_iter();
            session.visit_due(|entry, _| {
                let Some(one) = results.next() else { return Visited::Due };
                let visited = match one.bytes() {
                    0 if one.status.is_idle => Visited::Idle,
                    0 => Visited::Due,
                    _ => Visited::Served,
                };
                let before = std::mem::replace(&mut entry.reported, one.offsets());
                if visited == Visited::Served || before.is_none() || before != entry.reported {
                    response.add(call, &entry.requested.key, one);
                }
                visited
            });
        }
        response.finish(call, self.id)
    }
}

fn find_due(call: &Call<'_>, options: &ReadOptions, session: &mut SessionPartitions) {
    let conditions = ReadConditions {
        peer: call.context.peer,
        api_version: call.api_version,
        isolation: options.isolation,
        rack: options.rack.clone(),
        may_lead: call.node.check_may_lead().is_ok(),
    };
    session.set_conditions(&call.view, conditions);
    // A changed ACL comes with a new view, but an embedding program may change its verdict at any time.
    let authorizer = call.node.authorizer();
    if session.allowed_topics.iter().any(|topic| {
        authorizer.authorize(call.context, Operation::Read, Resource::Topic(topic))
            == Verdict::Denied
    }) {
        session.mark_all_due();
    }
    session.collect_due();
}
