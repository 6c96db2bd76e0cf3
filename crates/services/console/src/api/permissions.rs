//! Tells a page which of its actions the user may not take, and why. It decides nothing: each call has its own check.
//!
//! With one identity for all callers the console knows the ACLs. Otherwise the brokers tell the authorized operations of
//! the cluster, a topic or a group. In doubt an action stays enabled.

use crate::calls::Calls;
use crate::failure::{Failure, Outcome};
use crate::services::Kind;
use crate::session::Session;
use axum::http::StatusCode;
use futures_util::future::join_all;
use headwater_client::acl::Operation;
use headwater_client::protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_client::protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_client::protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_client::{Client, Destination, ErrorCode};
use headwater_http::{Permissions, Resource, topic_of_subject};
use headwater_operations::PROBE_TIMEOUT;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::timeout;
use ts_rs::TS;

const NEEDS_MAX: usize = 200;
/// The last version of `DescribeGroups` that tells the operations of any name, also if no classic group has it.
const ANY_GROUP_VERSION: i16 = 5;
/// The operations of a resource that a broker does not tell.
const UNTOLD: i32 = i32::MIN;

#[derive(Deserialize, TS)]
struct Need {
    operation: NeededOperation,
    resource: NeededResource,
    /// It is empty for the cluster, the whole registry, and a connector that has no name yet.
    name: String,
}

#[derive(Clone, Copy, Deserialize, TS)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum NeededOperation {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
}

#[derive(Clone, Copy, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
enum NeededResource {
    Cluster,
    Topic,
    Group,
    Subject,
    Connector,
}

/// A resource as ACLs name it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Cluster,
    Topic(String),
    Group(String),
}

/// The permission that decides an action.
struct Question {
    operation: Operation,
    target: Target,
    /// Whether a service applies the user's ACLs, so that those of the console's own user do not count.
    is_for_service: bool,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("permissions.check", check);
}

/// For each need, the reason why the user lacks it.
async fn check(session: Arc<Session>, needs: Vec<Need>) -> Outcome<Vec<Option<String>>> {
    if needs.len() > NEEDS_MAX {
        return Err(Failure::bad(format!("One call checks at most {NEEDS_MAX} permissions")));
    }
    let permissions = session.permissions().await?;
    let mut questions = Vec::new();
    for need in needs {
        questions.push(question(&session, need).await);
    }
    let mut targets = BTreeSet::new();
    for question in questions.iter().flatten().filter(|it| it.is_for_brokers(&permissions)) {
        targets.insert(question.target.clone());
    }
    let mut asked = Vec::new();
    for target in targets {
        asked.push(authorized(session.admin.client(), target));
    }
    let told: BTreeMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
    Ok(questions.iter().map(|it| it.as_ref()?.denial(&permissions, &told)).collect())
}

/// `None` if nothing can be said, as for a service that is down.
async fn question(session: &Session, need: Need) -> Option<Question> {
    let Need { operation, resource, name } = need;
    let (target, service) = match resource {
        NeededResource::Cluster => (Some(Target::Cluster), None),
        NeededResource::Topic => (Some(Target::Topic(name)), None),
        NeededResource::Group => (Some(Target::Group(name)), None),
        NeededResource::Subject if name.is_empty() => (Some(Target::Cluster), Some(Kind::Registry)),
        NeededResource::Subject => {
            (Some(Target::Topic(topic_of_subject(&name).to_owned())), Some(Kind::Registry))
        }
        NeededResource::Connector if name.is_empty() => (None, Some(Kind::Connect)),
        NeededResource::Connector => {
            (Some(Target::Group(format!("connect-{name}"))), Some(Kind::Connect))
        }
    };
    if let Some(kind) = service {
        match session.service(kind, Operation::Alter).await {
            Err(failure) if failure.status == StatusCode::FORBIDDEN => {
                let (operation, target) = (Operation::Alter, Target::Cluster);
                return Some(Question { operation, target, is_for_service: false });
            }
            Err(_) => return None,
            Ok(_) => session.enforcing(kind).await.ok()??,
        };
    }
    let operation = operation.into();
    Some(Question { operation, target: target?, is_for_service: service.is_some() })
}

impl Question {
    fn resource(&self) -> Resource<'_> {
        match &self.target {
            Target::Cluster => Resource::Cluster,
            Target::Topic(name) => Resource::Topic(name),
            Target::Group(name) => Resource::Group(name),
        }
    }

    /// A broker tells no operations of a topic that is still to be created.
    fn is_for_brokers(&self, permissions: &Permissions) -> bool {
        permissions.allows(self.operation, self.resource())
            && self.operation != Operation::Create
            && !(self.is_for_service && permissions.is_enforced())
    }

    fn denial(&self, permissions: &Permissions, told: &BTreeMap<Target, i32>) -> Option<String> {
        let (operation, resource) = (self.operation, self.resource());
        let is_denied_by_brokers = self.is_for_brokers(permissions)
            && told.get(&self.target).is_some_and(|bits| self.is_missing_in(*bits));
        let who = if is_denied_by_brokers && permissions.is_enforced() {
            "The console's own user needs"
        } else if is_denied_by_brokers || !permissions.allows(operation, resource) {
            "You need"
        } else {
            return None;
        };
        Some(format!("{who} the {operation} permission on {resource}."))
    }

    fn is_missing_in(&self, bits: i32) -> bool {
        let has = |operation: Operation| bits & (1 << operation.code()) != 0;
        let is_about_configs =
            matches!(self.operation, Operation::DescribeConfigs | Operation::AlterConfigs);
        let is_told = match self.target {
            // Apache Kafka before 4.0 tells these two for no group.
            Target::Group(_) if is_about_configs => has(Operation::DescribeConfigs),
            // Without DESCRIBE a broker may tell nothing, and only these two do not imply it.
            _ => !is_about_configs || has(Operation::Describe),
        };
        is_told && !has(self.operation)
    }
}

/// The operations that the brokers allow the client, as bits.
async fn authorized(client: &Client, target: Target) -> Option<(Target, i32)> {
    let bits = timeout(PROBE_TIMEOUT, ask(client, &target)).await.ok()??;
    (bits != UNTOLD).then_some((target, bits))
}

async fn ask(client: &Client, target: &Target) -> Option<i32> {
    match target {
        Target::Cluster => {
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations: true,
                ..Default::default()
            };
            let answer = client.call(&Destination::AnyBroker, &request).await.ok()?;
            Some(answer.cluster_authorized_operations)
        }
        Target::Topic(name) => {
            let name = Some(name.as_str().into());
            let request = MetadataRequest {
                topics: Some(vec![MetadataRequestTopic { name, ..Default::default() }]),
                allow_auto_topic_creation: false,
                include_topic_authorized_operations: true,
                ..Default::default()
            };
            let topic = client.call(&Destination::AnyBroker, &request).await.ok()?.topics.pop()?;
            let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
            Some(if is_hidden { 0 } else { topic.topic_authorized_operations })
        }
        Target::Group(name) => {
            let request = DescribeGroupsRequest {
                groups: vec![name.as_str().into()],
                include_authorized_operations: true,
                ..Default::default()
            };
            client.find_coordinators(std::slice::from_ref(name)).await.ok()?;
            let coordinator = Destination::Coordinator { group: name.clone() };
            let connection = client.connection_to(&coordinator).await.ok()?;
            let version = connection.version::<DescribeGroupsRequest>().ok()?;
            let answer = connection.call(&request, version.min(ANY_GROUP_VERSION), PROBE_TIMEOUT);
            let group = answer.await.ok()?.groups.pop()?;
            (group.error_code == 0).then_some(group.authorized_operations)
        }
    }
}

impl From<NeededOperation> for Operation {
    fn from(needed: NeededOperation) -> Operation {
        match needed {
            NeededOperation::Read => Operation::Read,
            NeededOperation::Write => Operation::Write,
            NeededOperation::Create => Operation::Create,
            NeededOperation::Delete => Operation::Delete,
            NeededOperation::Alter => Operation::Alter,
            NeededOperation::Describe => Operation::Describe,
            NeededOperation::DescribeConfigs => Operation::DescribeConfigs,
            NeededOperation::AlterConfigs => Operation::AlterConfigs,
        }
    }
}
