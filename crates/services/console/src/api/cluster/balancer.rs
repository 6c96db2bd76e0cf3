//! The state of the automatic balancer, and the preview of a loss. Both name only topics that the user may see.

use super::{SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::session::Session;
use headwater_client::acl::Operation::Describe;
use headwater_http::{Permissions, Resource};
use headwater_operations::cluster::balancer::{self, BrokerLoad, Move, Problem, Report};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct BalancerStatus {
    state: String,
    broker: Option<i32>,
    running_count: usize,
    planned_count: usize,
    plan: BalancerPlan,
}

#[derive(Deserialize, TS)]
struct BalancerLoss {
    brokers: Vec<i32>,
    racks: Vec<String>,
}

#[derive(Serialize, TS)]
struct BalancerPreview {
    keeps_quorum: Option<bool>,
    offline: usize,
    under_min_isr: Option<usize>,
    planned_count: usize,
    bytes: Option<u64>,
    plan: BalancerPlan,
}

#[derive(Serialize, TS)]
struct BalancerPlan {
    problems: Vec<BalancerProblem>,
    brokers: Vec<BalancerLoad>,
    moves: Vec<BalancerMove>,
}

#[derive(Serialize, TS)]
struct BalancerProblem {
    message: String,
    needs_operator: bool,
}

#[derive(Serialize, TS)]
struct BalancerLoad {
    id: i32,
    replicas: u64,
    leaders: u64,
    bytes: Option<u64>,
    bytes_per_second: Option<u64>,
    disk_percent: Option<u64>,
}

#[derive(Serialize, TS)]
struct BalancerMove {
    partition: String,
    from: Vec<i32>,
    to: Vec<i32>,
    bytes: Option<u64>,
    status: String,
    reason: String,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("balancer.status", status);
    calls.read("balancer.preview", preview);
}

async fn status(session: Arc<Session>, _: Nothing) -> Outcome<BalancerStatus> {
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let Report { state, broker, status, .. } =
        within(SURVEY_TIME_MAX, "broker", balancer::describe(&admin)).await?;
    let moves = [("moving", status.running), ("planned", status.planned), ("done", status.recent)];
    let mut plan = plan(&status.problems, &status.brokers, &moves, &permissions);
    let notes = status.notes.into_iter();
    plan.problems.extend(notes.map(|message| BalancerProblem { message, needs_operator: false }));
    Ok(BalancerStatus {
        state: state.to_owned(),
        broker,
        running_count: status.running_count,
        planned_count: status.planned_count,
        plan,
    })
}

async fn preview(session: Arc<Session>, loss: BalancerLoss) -> Outcome<BalancerPreview> {
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let preview = balancer::preview_loss(&admin, &loss.brokers, &loss.racks);
    let preview = within(SURVEY_TIME_MAX, "active controller", preview).await?;
    Ok(BalancerPreview {
        keeps_quorum: preview.keeps_quorum,
        offline: preview.offline,
        under_min_isr: preview.under_min_isr,
        planned_count: preview.planned_count,
        bytes: preview.bytes,
        plan: plan(
            &preview.problems,
            &preview.brokers,
            &[("planned", preview.planned)],
            &permissions,
        ),
    })
}

fn plan(
    problems: &[Problem],
    brokers: &[BrokerLoad],
    moves: &[(&str, Vec<Move>)],
    permissions: &Permissions,
) -> BalancerPlan {
    let is_visible = |topic: &String| permissions.allows(Describe, Resource::Topic(topic));
    let problems = problems.iter().map(|it| BalancerProblem {
        message: if it.topics.iter().all(is_visible) {
            it.message.clone()
        } else {
            format!("{}.", it.cause())
        },
        needs_operator: it.needs_operator,
    });
    let brokers = brokers.iter().map(|it| {
        let BrokerLoad { id, replicas, leaders, bytes, bytes_per_second, disk_percent, .. } = *it;
        BalancerLoad { id, replicas, leaders, bytes, bytes_per_second, disk_percent }
    });
    let moves = moves.iter().flat_map(|(status, moves)| {
        moves.iter().filter(|it| is_visible(&it.topic)).map(|it| BalancerMove {
            partition: format!("{}-{}", it.topic, it.partition),
            from: it.from.clone(),
            to: it.to.clone(),
            bytes: it.bytes,
            status: (*status).to_owned(),
            reason: it.purpose().to_owned(),
        })
    });
    BalancerPlan {
        problems: problems.collect(),
        brokers: brokers.collect(),
        moves: moves.collect(),
    }
}
