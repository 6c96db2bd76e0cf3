//! The operator's rules for topics, and the existing topics that violate them.

use super::{SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::session::Session;
use headwater_client::acl::Operation::DescribeConfigs;
use headwater_http::Resource;
use headwater_operations::rules::{self, Rule, Violated};
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct RuleList {
    #[ts(type = "{ topics: string, name: string, allowed: string, source: string }[]")]
    rules: Vec<Rule>,
    #[ts(type = "{ topic: string, value: string, rule: string }[]")]
    violations: Vec<Violated>,
    unchecked_topics: usize,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("rules.list", list);
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<RuleList> {
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let is_visible = |topic: &str| permissions.allows(DescribeConfigs, Resource::Topic(topic));
    let rules::Report { rules, violations, unchecked_topics, .. } =
        within(SURVEY_TIME_MAX, "broker", rules::report(&admin, is_visible)).await?;
    Ok(RuleList { rules, violations, unchecked_topics })
}
