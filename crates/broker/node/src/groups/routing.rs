//! Routes a request to the groups that it names, and collects their responses.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::coordinators::{OFFSETS_TOPIC, TransactionContext, partition_of};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_group::{Api, Caller, Request, Response};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// Extracts one API's variant from a group response. Groups never respond with another variant.
macro_rules! response_of {
    ($api:ident) => {
        |response| match response {
            headwater_group::Response::$api(answer) => Some(answer),
            _ => None,
        }
    };
}
pub(crate) use response_of;

/// Sends a request to one share group. `finish` builds the response, or returns `None` to close the connection.
pub(crate) fn send_to_share_group<T: 'static>(
    call: &mut Call<'_>,
    group: &str,
    api: Api,
    finish: impl FnOnce(Response) -> Option<T> + Send + 'static,
) -> HandlerResult<T> {
    send_to_group_then(call, group, api, |_, response| respond_or_close(response.and_then(finish)))
}

/// Sends a request to one group, if the sender may perform `operation` on it. `pick` extracts this API's response;
/// build it with [`response_of`].
pub(crate) fn send_to_group<T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    group: &str,
    api: Api,
    pick: fn(Response) -> Option<T>,
) -> HandlerResult<T> {
    if !call.allows(operation, Resource::Group(group)) {
        return respond_or_close(pick(api.refuse(ErrorCode::GroupAuthorizationFailed)));
    }
    let partition = call.group_partition(group);
    // Authorize JoinGroup and SyncGroup again before responding, because a rebalance may take minutes and the ACLs may
    // change meanwhile.
    let may_wait_long = matches!(api, Api::JoinGroup(_) | Api::SyncGroup(_));
    let refusal = (may_wait_long && call.node.security.authorization.has_acls())
        .then(|| (group.to_owned(), api.refuse(ErrorCode::GroupAuthorizationFailed)));
    send_to_shards(call, [(partition, api)].into(), move |call, responses| match refusal {
        Some((group, refusal)) if !call.allows(operation, Resource::Group(&group)) => pick(refusal),
        _ => responses.into_iter().next().and_then(pick),
    })
}

/// The maximum number of groups in one response.
const RESPONSE_GROUPS_MAX: usize = 100_000;

/// Sends a request about several groups to their coordinator partitions. `api` builds the request for some of the
/// groups, `pick` extracts the per-group results from a response, and `finish` merges them.
///
/// A group that is named twice appears only once in the response, so that a small request cannot cause a huge response.
/// Kafka deduplicates only for DeleteGroups.
pub(crate) fn send_to_groups<G: Send + 'static, T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    groups: Vec<Str>,
    api: impl Fn(Vec<Str>) -> Api,
    pick: fn(Response) -> Vec<G>,
    finish: impl FnOnce(&mut Call<'_>, Vec<G>) -> T + Send + 'static,
) -> HandlerResult<T> {
    send_to_groups_then(call, operation, groups, api, pick, |call, results| {
        HandlerResult::Now(finish(call, results))
    })
}

/// Like `send_to_groups`, but `then` may park the request again.
pub(crate) fn send_to_groups_then<G: Send + 'static, T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    groups: Vec<Str>,
    api: impl Fn(Vec<Str>) -> Api,
    pick: fn(Response) -> Vec<G>,
    then: impl FnOnce(&mut Call<'_>, Vec<G>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let groups: BTreeSet<Str> = groups.into_iter().collect();
    let mut refused = Vec::new();
    let mut requests: BTreeMap<i32, Vec<Str>> = BTreeMap::new();
    for group in groups.into_iter().take(RESPONSE_GROUPS_MAX) {
        if call.allows(operation, Resource::Group(&group)) {
            requests.entry(call.group_partition(&group)).or_default().push(group);
        } else {
            refused.push(group);
        }
    }
    let mut results = match refused.is_empty() {
        true => Vec::new(),
        false => pick(api(refused).refuse(ErrorCode::GroupAuthorizationFailed)),
    };
    let requests =
        requests.into_iter().map(|(partition, groups)| (partition, api(groups))).collect();
    dispatch(call, None, requests, None, move |call, responses| {
        results.extend(responses.into_iter().flat_map(pick));
        then(call, results)
    })
}

/// Sends a request to the group coordinator of each given `__consumer_offsets` partition. `finish` merges the
/// responses, or returns `None` to close the connection. There is no deadline here, because the groups enforce their
/// session and rebalance timeouts.
pub(crate) fn send_to_shards<T: 'static>(
    call: &mut Call<'_>,
    requests: BTreeMap<i32, Api>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> HandlerResult<T> {
    send_to_shards_until(call, None, requests, finish)
}

/// Like `send_to_shards`, but `finish` gets only the responses that arrive before the deadline.
pub(crate) fn send_to_shards_until<T: 'static>(
    call: &mut Call<'_>,
    deadline_ms: Option<u64>,
    requests: BTreeMap<i32, Api>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> HandlerResult<T> {
    dispatch(call, deadline_ms, requests, None, |call, responses| {
        respond_or_close(finish(call, responses))
    })
}

/// Sends a request to a group's coordinator, and calls `then` with the response. `then` may park the request again.
pub(crate) fn send_to_group_then<T: 'static>(
    call: &mut Call<'_>,
    group: &str,
    api: Api,
    then: impl FnOnce(&mut Call<'_>, Option<Response>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    let requests = BTreeMap::from([(call.group_partition(group), api)]);
    dispatch(call, None, requests, None, |call, responses| then(call, responses.into_iter().next()))
}

/// Sends a transactional producer's request to the group coordinator of one `__consumer_offsets` partition. The
/// resulting records belong to the producer's transaction.
pub(crate) fn send_in_transaction<T: 'static>(
    call: &mut Call<'_>,
    requests: (i32, Api),
    transaction: TransactionContext,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> HandlerResult<T> {
    dispatch(call, None, BTreeMap::from([requests]), Some(transaction), |call, responses| {
        respond_or_close(finish(call, responses))
    })
}

/// Whether the memory has room for the members that the requests describe.
fn descriptions_fit(call: &Call<'_>, requests: &BTreeMap<i32, Api>) -> bool {
    if call.view.settings.memory.limit().is_none() {
        return true;
    }
    let mut bytes = 0;
    for (partition, api) in requests {
        if let Ok(hosted) = call.node.groups.coordinator.hosted(*partition) {
            hosted.with_machine(|groups| bytes += groups.described_bytes(api));
        }
    }
    // The estimate counts each text twice.
    call.node.memory.admits_response(&call.view, bytes / 2)
}

fn dispatch<T: 'static>(
    call: &mut Call<'_>,
    deadline_ms: Option<u64>,
    requests: BTreeMap<i32, Api>,
    transaction: Option<TransactionContext>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> HandlerResult<T> + Send + 'static,
) -> HandlerResult<T> {
    // Close the connection if this broker's metadata is stale, because another broker may be the coordinator by now.
    // Two coordinators could assign the same partition to different members.
    if call.node.is_metadata_stuck() {
        return HandlerResult::Close;
    }
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    let mut waiting = AwaitGroups { responses: BTreeMap::new(), outstanding: 0, finish: None };
    let fits = descriptions_fit(call, &requests);
    for (partition, api) in requests {
        let caller = Caller {
            client_id: call.context.client_id.clone().unwrap_or(Str::from_static("")),
            host: call.context.peer,
            api_version: call.api_version,
            fresh_id: call.node.groups.member_ids.fresh(),
        };
        let response = match call.node.groups.coordinator.hosted(partition) {
            Ok(_) if !fits => Some(api.refuse(ErrorCode::CoordinatorLoadInProgress)),
            Ok(hosted) => hosted.handle_request(call, ticket, Request { caller, api }, transaction),
            Err(error) => Some(api.refuse(error)),
        };
        waiting.outstanding += usize::from(response.is_none());
        waiting.responses.insert(partition, response);
    }
    if waiting.outstanding == 0 {
        return finish(call, waiting.take());
    }
    waiting.finish = Some(Box::new(finish));
    HandlerResult::Later { parked: Box::new(waiting), deadline_ms }
}

fn respond_or_close<T>(response: Option<T>) -> HandlerResult<T> {
    response.map_or(HandlerResult::Close, HandlerResult::Now)
}

type Finish<T> = Box<dyn FnOnce(&mut Call<'_>, Vec<Response>) -> HandlerResult<T> + Send>;

/// A parked request that waits for responses from the group coordinators of some `__consumer_offsets` partitions.
struct AwaitGroups<T> {
    /// The response from each `__consumer_offsets` partition; `None` until it has arrived.
    responses: BTreeMap<i32, Option<Response>>,
    /// The number of outstanding responses.
    outstanding: usize,
    /// The callback that builds the client's response. `None` once it has been called.
    finish: Option<Finish<T>>,
}

impl<T> AwaitGroups<T> {
    fn take(&mut self) -> Vec<Response> {
        std::mem::take(&mut self.responses).into_values().flatten().collect()
    }
}

impl<T> Parked for AwaitGroups<T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        let is_late = matches!(wake, Wake::Deadline);
        if let Wake::Group(answer) = wake
            && let (partition, response) = *answer
            && let Some(slot @ None) = self.responses.get_mut(&partition)
        {
            *slot = Some(response);
            self.outstanding -= 1;
        }
        if self.outstanding > 0 && !is_late {
            return Progress::Pending;
        }
        let responses = self.take();
        match self.finish.take() {
            Some(finish) => Progress::Handled(finish(call, responses)),
            None => Progress::Handled(HandlerResult::Close),
        }
    }
}

impl Call<'_> {
    /// Which partition of the offsets topic a group belongs to.
    pub(crate) fn group_partition(&self, group: &str) -> i32 {
        // Use the configured partition count if `__consumer_offsets` does not exist yet, because a transaction may add
        // the group's partition before then.
        let topic = self.view.image.topic_named(OFFSETS_TOPIC).map(|topic| topic.partition_count());
        let configured =
            || usize::try_from(self.view.settings.offsets_topic_num_partitions).unwrap_or(1);
        partition_of(group, topic.unwrap_or_else(configured))
    }
}
