//! Checks a caller's own rights against the cluster's ACLs, because the server works with rights of its own.
//!
//! If the server cannot read the ACLs, it refuses the caller.

use crate::limits::ACLS_AGE_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::session::Session;
use crate::shared::Shared;
use headwater_client::ErrorCode;
use headwater_client::acl::{
    Access, Acl, AclFilter, Acls, CLUSTER, Fields, Operation, Permission, Policy, ResourceType,
    WILDCARD,
};
use headwater_client::admin::{ConfigResource, DescribeCluster, DescribeConfigs};
use headwater_http::Principal;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::time::Instant;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// `None` if the cluster lets everybody do everything.
type Rules = Option<Arc<(Policy, Acls)>>;

#[derive(Default)]
pub(crate) struct Cache(Mutex<Option<(Instant, Rules)>>);

/// The rights of one caller.
pub(crate) struct Rights<'a> {
    shared: &'a Shared,
    caller: &'a Principal,
    rules: Rules,
}

impl<'a> Rights<'a> {
    pub async fn of(shared: &'a Shared, session: &'a Session) -> Outcome<Self> {
        let caller = &session.caller;
        if session.is_server || !shared.config.guards.checks_rights {
            return Ok(Self { shared, caller, rules: None });
        }
        let mut cache = shared.rules.0.lock().await;
        let (_, rules) = match &mut *cache {
            Some(known) if known.0.elapsed() < ACLS_AGE_MAX => known,
            cache => {
                let rules = read(shared).await?;
                cache.insert((Instant::now(), rules))
            }
        };
        Ok(Self { shared, caller, rules: rules.clone() })
    }

    pub fn has(&self, operation: Operation, topic: &str) -> bool {
        self.allows(operation, ResourceType::Topic, topic)
            || (operation == Operation::Create && self.has_on_cluster(operation))
    }

    pub fn has_on_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER)
    }

    /// The caller has the right, and the server permits the operation.
    pub fn need(&self, operation: Operation, topic: &str) -> Outcome {
        let is_change = !matches!(operation, Operation::Read | Operation::Describe);
        if is_change && self.shared.config.guards.read_only_topics.has(topic) {
            let message = format!("the topic {topic} is read-only (ksql.readonly.topics)");
            return Err(Refusal::bad_statement(message));
        }
        self.need_own(operation, topic)
    }

    pub fn need_own(&self, operation: Operation, topic: &str) -> Outcome {
        let caller = self.caller;
        self.has(operation, topic).then_some(()).ok_or_else(|| {
            Refusal::forbidden(format_args!(
                "{caller} lacks the right {operation} on the topic {topic}"
            ))
        })
    }

    fn allows(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let Some((policy, acls)) = self.rules.as_deref() else { return true };
        let host = Ipv4Addr::UNSPECIFIED.into();
        let access = Access::new(self.caller.as_str(), host, operation, kind, name);
        policy.decide(Some(acls), &access).is_allowed()
    }
}

async fn read(shared: &Shared) -> Outcome<Rules> {
    let (admin, guards) = (&shared.admin, &shared.config.guards);
    let unchecked = |error: &dyn std::fmt::Display| {
        Refusal::unavailable(format_args!("the server cannot check your rights: {error}"))
    };
    let listed = match admin.describe_acls(AclFilter::default()).await {
        Err(error)
            if error.error_code() == Some(ErrorCode::SecurityDisabled)
                && !guards.needs_authorizer =>
        {
            return Ok(None);
        }
        listed => listed.map_err(|error| unchecked(&error))?,
    };
    let mut acls = Acls::default();
    for acl in listed {
        // A proxy or another server may stand in front of the caller. So a denial counts for every host, and a
        // permission only if it names no host.
        let everywhere = Acl::from_fields(Fields { host: WILDCARD, ..acl.fields() });
        let is_denial = acl.permission() == Permission::Deny;
        acls.insert(if is_denial { everywhere.map_err(|it| unchecked(&it))? } else { acl });
    }
    let mut settings = of_broker(shared).await.unwrap_or_default();
    settings.extend(guards.policy.clone());
    settings.insert(AUTHORIZER.0.to_owned(), AUTHORIZER.1.to_owned());
    let policy = Policy::from_settings(&|name| settings.get(name).cloned());
    Ok(Some(Arc::new((policy.map_err(|it| unchecked(&it))?.unwrap_or_default(), acls))))
}

/// The broker's settings that give rights without an ACL. A broker may hide them, which gives fewer rights.
async fn of_broker(shared: &Shared) -> Option<BTreeMap<String, String>> {
    let cluster = shared.admin.describe_cluster(DescribeCluster::default()).await.ok()?;
    let names = ["super.users", "allow.everyone.if.no.acl.found"].map(str::to_owned);
    let resources = [(ConfigResource::broker(cluster.brokers.first()?.id), Some(names.into()))];
    let call = DescribeConfigs { resources: resources.into(), ..Default::default() };
    let entries = shared.admin.describe_configs(call).await.into_values().next()?.ok()?;
    Some(entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect())
}
