//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
//! ReadShareGroupStateSummary: the requests of other brokers to a share coordinator (KIP-932).

use super::support::{RESPONSE_ITEMS_MAX, repeated};
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::share_state::{StateApi, submit_local_state_ops};
use headwater_share::ShareKey;
use headwater_types::ErrorCode;
use std::sync::Arc;

pub(super) fn handle<R: StateApi + 'static>(
    call: &mut Call<'_>,
    request: R,
) -> HandlerResult<R::Response> {
    let (group, mut items) = request.into_ops();
    let refusal = if !call.allows_on_cluster(Operation::ClusterAction) {
        Some(ErrorCode::ClusterAuthorizationFailed)
    } else {
        (group.is_empty() || items.len() > RESPONSE_ITEMS_MAX).then_some(ErrorCode::InvalidRequest)
    };
    items.truncate(RESPONSE_ITEMS_MAX);
    let twice = repeated(items.iter().map(|(partition, _)| *partition));
    let group = Arc::<str>::from(&*group);
    let (mut ops, mut verdicts) = (Vec::new(), Vec::new());
    for (partition, op) in items {
        let refusal = refusal.or(twice.contains(&partition).then_some(ErrorCode::InvalidRequest));
        let key = ShareKey { group: Arc::clone(&group), partition };
        verdicts.push((partition, refusal.map_or(op, Err).map(|op| ops.push((key, op)))));
    }
    submit_local_state_ops(call, ops, move |_, results| {
        let mut results = results.into_iter();
        let mut next = || results.next().unwrap_or(Err(ErrorCode::UnknownServerError));
        let all = verdicts.into_iter().map(|(to, verdict)| (to, verdict.and_then(|()| next())));
        HandlerResult::Now(R::response(all.collect()))
    })
}
