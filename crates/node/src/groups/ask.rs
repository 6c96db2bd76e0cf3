//! Routes a request to the groups that it names, and collects their responses.

use crate::authorizer::{Operation, Resource};
use crate::call::{Answer, Call};
use crate::coordinators::{InTransaction, OFFSETS_TOPIC, partition_of};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_group::Caller;
use headwater_group::internal::{Api, Request, Response};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// Extracts one API's variant from a group response. Groups never respond with another variant.
macro_rules! answer_to {
    ($api:ident) => {
        |response| match response {
            headwater_group::internal::Response::$api(answer) => Some(answer),
            _ => None,
        }
    };
}
pub(crate) use answer_to;

/// Sends a request to one share group. `finish` builds the response, or closes the connection.
pub(crate) fn ask_share_group<T: 'static>(
    call: &mut Call<'_>,
    group: &str,
    api: Api,
    finish: impl FnOnce(Response) -> Option<T> + Send + 'static,
) -> Answer<T> {
    ask_then(call, group, api, |_, response| answered(response.and_then(finish)))
}

/// Sends a request to one group, if the sender may perform `operation` on it. [`answer_to`] makes `pick`.
pub(crate) fn ask<T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    group: &str,
    api: Api,
    pick: fn(Response) -> Option<T>,
) -> Answer<T> {
    if !call.allows(operation, Resource::Group(group)) {
        return answered(pick(api.refuse(ErrorCode::GroupAuthorizationFailed)));
    }
    let partition = call.group_partition(group);
    // A rebalance may take minutes, and the member may lose its permission meanwhile.
    let may_wait_long = matches!(api, Api::JoinGroup(_) | Api::SyncGroup(_));
    let refusal = (may_wait_long && call.node.security.authorization.has_acls())
        .then(|| (group.to_owned(), api.refuse(ErrorCode::GroupAuthorizationFailed)));
    ask_each(call, [(partition, api)].into(), move |call, responses| match refusal {
        Some((group, refusal)) if !call.allows(operation, Resource::Group(&group)) => pick(refusal),
        _ => responses.into_iter().next().and_then(pick),
    })
}

/// The maximum number of groups in one response.
const GROUPS_ANSWERED_MAX: usize = 100_000;

/// Sends a request about several groups to their coordinator partitions. `api` builds the request for some of the
/// groups, `pick` extracts the per-group results from a response, and `finish` merges them.
///
/// A repeated group appears only once in the response. Kafka deduplicates only for DeleteGroups, which lets a small
/// request cause a huge response.
pub(crate) fn ask_about<G: Send + 'static, T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    groups: Vec<Str>,
    api: impl Fn(Vec<Str>) -> Api,
    pick: fn(Response) -> Vec<G>,
    finish: impl FnOnce(&mut Call<'_>, Vec<G>) -> T + Send + 'static,
) -> Answer<T> {
    ask_about_then(call, operation, groups, api, pick, |call, told| Answer::Now(finish(call, told)))
}

/// Like `ask_about`, but `then` may park the request again.
pub(crate) fn ask_about_then<G: Send + 'static, T: 'static>(
    call: &mut Call<'_>,
    operation: Operation,
    groups: Vec<Str>,
    api: impl Fn(Vec<Str>) -> Api,
    pick: fn(Response) -> Vec<G>,
    then: impl FnOnce(&mut Call<'_>, Vec<G>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    let groups: BTreeSet<Str> = groups.into_iter().collect();
    let mut refused = Vec::new();
    let mut asked: BTreeMap<i32, Vec<Str>> = BTreeMap::new();
    for group in groups.into_iter().take(GROUPS_ANSWERED_MAX) {
        if call.allows(operation, Resource::Group(&group)) {
            asked.entry(call.group_partition(&group)).or_default().push(group);
        } else {
            refused.push(group);
        }
    }
    let mut told = match refused.is_empty() {
        true => Vec::new(),
        false => pick(api(refused).refuse(ErrorCode::GroupAuthorizationFailed)),
    };
    let asked = asked.into_iter().map(|(partition, groups)| (partition, api(groups))).collect();
    ask_groups(call, None, asked, None, move |call, responses| {
        told.extend(responses.into_iter().flat_map(pick));
        then(call, told)
    })
}

/// Sends requests to the groups of several partitions. `finish` merges the responses, or closes the connection. There
/// is no deadline here, because the groups enforce their session and rebalance timeouts.
pub(crate) fn ask_each<T: 'static>(
    call: &mut Call<'_>,
    asked: BTreeMap<i32, Api>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> Answer<T> {
    ask_until(call, None, asked, finish)
}

/// Like `ask_each`, but `finish` gets only the responses that arrive before the deadline.
pub(crate) fn ask_until<T: 'static>(
    call: &mut Call<'_>,
    deadline_ms: Option<u64>,
    asked: BTreeMap<i32, Api>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> Answer<T> {
    ask_groups(call, deadline_ms, asked, None, |call, responses| answered(finish(call, responses)))
}

/// Sends a request to one group. `then` may park the request again.
pub(crate) fn ask_then<T: 'static>(
    call: &mut Call<'_>,
    group: &str,
    api: Api,
    then: impl FnOnce(&mut Call<'_>, Option<Response>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    let asked = BTreeMap::from([(call.group_partition(group), api)]);
    ask_groups(call, None, asked, None, |call, responses| then(call, responses.into_iter().next()))
}

/// Sends a producer's request to the groups of one partition. The resulting records belong to its transaction.
pub(crate) fn ask_in_transaction<T: 'static>(
    call: &mut Call<'_>,
    asked: (i32, Api),
    transaction: InTransaction,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Option<T> + Send + 'static,
) -> Answer<T> {
    ask_groups(call, None, BTreeMap::from([asked]), Some(transaction), |call, responses| {
        answered(finish(call, responses))
    })
}

fn ask_groups<T: 'static>(
    call: &mut Call<'_>,
    deadline_ms: Option<u64>,
    asked: BTreeMap<i32, Api>,
    transaction: Option<InTransaction>,
    finish: impl FnOnce(&mut Call<'_>, Vec<Response>) -> Answer<T> + Send + 'static,
) -> Answer<T> {
    // Another broker may be the coordinator by now. Our members would keep reading the same partitions as its members.
    if call.node.is_left_behind() {
        return Answer::Close;
    }
    let Some(ticket) = call.ticket() else { return Answer::Close };
    let mut waiting = AwaitGroups { responses: BTreeMap::new(), open: 0, finish: None };
    for (partition, api) in asked {
        let caller = Caller {
            client_id: call.context.client_id.clone().unwrap_or(Str::from_static("")),
            host: call.context.peer,
            api_version: call.api_version,
            fresh_id: call.node.groups.member_ids.fresh(),
        };
        let response = match call.node.groups.coordinator.hosted(partition) {
            Ok(hosted) => hosted.ask(call, ticket, Request { caller, api }, transaction),
            Err(error) => Some(api.refuse(error)),
        };
        waiting.open += usize::from(response.is_none());
        waiting.responses.insert(partition, response);
    }
    if waiting.open == 0 {
        return finish(call, waiting.take());
    }
    waiting.finish = Some(Box::new(finish));
    Answer::Later { parked: Box::new(waiting), deadline_ms }
}

fn answered<T>(answer: Option<T>) -> Answer<T> {
    answer.map_or(Answer::Close, Answer::Now)
}

type Finish<T> = Box<dyn FnOnce(&mut Call<'_>, Vec<Response>) -> Answer<T> + Send>;

/// A request that waits for the groups of some partitions.
struct AwaitGroups<T> {
    /// By partition; `None` until it has answered.
    responses: BTreeMap<i32, Option<Response>>,
    /// The number of outstanding responses.
    open: usize,
    /// Taken when it is called.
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
            && let Some(place @ None) = self.responses.get_mut(&partition)
        {
            *place = Some(response);
            self.open -= 1;
        }
        if self.open > 0 && !is_late {
            return Progress::Waits;
        }
        let responses = self.take();
        match self.finish.take() {
            Some(finish) => Progress::Handled(finish(call, responses)),
            None => Progress::Handled(Answer::Close),
        }
    }
}

impl Call<'_> {
    /// Which partition of the offsets topic a group belongs to.
    pub(crate) fn group_partition(&self, group: &str) -> i32 {
        // A transaction may add the partition before the topic exists.
        let topic = self.view.image.topic_named(OFFSETS_TOPIC).map(|topic| topic.partition_count());
        let configured =
            || usize::try_from(self.view.settings.offsets_topic_num_partitions).unwrap_or(1);
        partition_of(group, topic.unwrap_or_else(configured))
    }
}
