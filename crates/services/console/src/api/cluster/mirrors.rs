//! The mirrors of the cluster, with their lag and the things that block a cut-over.

use super::{ANSWER_TIME_MAX, SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::acl::Operation::{Alter, Describe};
use headwater_client::protocol::types::hidden::is_alias;
use headwater_client::{AdminError, CallError, SendError};
use headwater_http::{Permissions, Resource};
use headwater_operations::Error;
use headwater_operations::mirror::{self, Finding, MirrorReport, State, TopicReport};
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct Mirror {
    name: String,
    #[ts(type = "string")]
    state: State,
    source: Option<String>,
    source_cluster_id: String,
    lag: Option<i64>,
    seconds_left: Option<u64>,
    topics: Vec<MirroredTopic>,
    findings: Vec<MirrorFinding>,
}

#[derive(Serialize, TS)]
struct MirroredTopic {
    name: String,
    #[ts(type = "string")]
    state: State,
    partitions: usize,
    lag: Option<i64>,
    /// The reason of the first partition that has failed.
    failure: Option<String>,
}

#[derive(Serialize, TS)]
struct MirrorFinding {
    kind: String,
    subject: Option<String>,
    message: Option<String>,
    is_blocker: bool,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("mirrors.list", list);
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Vec<Mirror>> {
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let asked = async { mirror::list(&admin).await.map_err(explained) };
    let reports = within(SURVEY_TIME_MAX, "broker", asked).await?;
    // With the login form the permissions allow everything, and the brokers give the aliases of hidden topics.
    let is_admin = match session.config.has_login {
        true => within(ANSWER_TIME_MAX, "broker", session.may_on_cluster(Alter)).await?,
        false => permissions.allows(Alter, Resource::Cluster),
    };
    Ok(reports.into_iter().map(|report| Mirror::shown(report, &permissions, is_admin)).collect())
}

fn explained(error: Error) -> Failure {
    match error {
        Error::Admin(AdminError::Call(CallError::Send {
            cause: SendError::Unsupported(_),
            ..
        })) => Failure::bad("The brokers of this cluster do not support mirrors")
            .remedy("Create the mirror in a Headwater cluster, with this one as its source."),
        error => error.into(),
    }
}

impl Mirror {
    fn shown(report: MirrorReport, permissions: &Permissions, is_admin: bool) -> Mirror {
        let may_see = |topic: &TopicReport| {
            !is_alias(&topic.name) && permissions.allows(Describe, Resource::Topic(&topic.name))
        };
        // A finding may name any topic, group or user of the source.
        let has_texts = is_admin && permissions.may_describe_all_topics();
        let finding = |found: Finding| MirrorFinding {
            kind: found.kind,
            subject: has_texts.then_some(found.subject),
            message: has_texts.then_some(found.message),
            is_blocker: found.is_blocker,
        };
        let topic = |topic: TopicReport| MirroredTopic {
            name: topic.name,
            state: topic.state,
            partitions: topic.partitions.len(),
            lag: topic.lag,
            failure: topic.partitions.into_iter().find_map(|partition| partition.failure),
        };
        Mirror {
            name: report.name,
            state: report.state,
            source: report.settings.get("bootstrap.servers").cloned(),
            source_cluster_id: report.source_cluster_id,
            lag: report.lag,
            seconds_left: report.seconds_left,
            topics: report.topics.into_iter().filter(may_see).map(topic).collect(),
            findings: report.findings.into_iter().map(finding).collect(),
        }
    }
}
