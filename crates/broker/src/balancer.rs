//! Logs the balancer's moves and problems.

use headwater_node::BalancerEvent;
use headwater_types::BrokerId;

pub(crate) fn log_event(event: BalancerEvent) {
    let list = |ids: &[BrokerId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    match event {
        BalancerEvent::Move(one) => tracing::info!(
            topic = one.topic,
            partition = one.partition,
            from = list(&one.from),
            to = list(&one.to),
            bytes = one.bytes,
            reason = one.reason.name(),
            "the balancer requests a move"
        ),
        BalancerEvent::Problem(one) if one.kind.needs_operator() => {
            tracing::warn!(problem = one.message, "the balancer is blocked");
        }
        BalancerEvent::Problem(one) => {
            tracing::info!(reason = one.message, "the balancer waits")
        }
    }
}
