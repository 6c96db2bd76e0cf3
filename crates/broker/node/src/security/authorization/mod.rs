//! The permissions of a request's sender: the cluster's ACLs, and the [`Authorizer`] of a program that embeds the
//! broker. Both must allow an operation.
//!
//! No decision is cached. Each one uses the current metadata, so a changed ACL also applies to open connections, fetch
//! sessions and resumed requests. A fetch session checks the ACLs of its idle partitions after each metadata change.

mod audit;

pub use audit::{Audit, AuditEntry};

use crate::authorizer::{self, Authorizer, Operation, Resource, Verdict};
use crate::call::Call;
use crate::context::RequestContext;
use crate::node::{Node, View};
use headwater_metadata::config::ServerConfig;
use headwater_metadata::image::Image;
use headwater_security::acl::derived::topic_of_dead_letters;
use headwater_security::acl::{self, Access, Acls, CLUSTER, Policy, ResourceType, WILDCARD};
use std::net::IpAddr;
use std::sync::Arc;

pub(crate) struct Authorization {
    pub embedded: Arc<dyn Authorizer>,
    /// `None` if `authorizer.class.name` is not set.
    policy: Option<Policy>,
    denied: Audit,
    allowed: Audit,
}

/// Which verdicts of a check go into the audit log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AuditMode {
    Both,
    IfAllowed,
    Neither,
}

impl Authorization {
    pub fn new(server: &ServerConfig, embedded: Arc<dyn Authorizer>) -> Self {
        let policy = Policy::from_settings(&|name| server.setting(name));
        // Invalid settings prevent startup. If any get here anyway, fail closed.
        let policy = policy.unwrap_or(Some(Policy::default()));
        let denied = Audit::default();
        denied.enable(true);
        let embedded =
            if embedded.allows_all() { embedded } else { Arc::new(WithDeadLetters(embedded)) };
        Self { embedded, policy, denied, allowed: Audit::default() }
    }

    /// Whether ACLs are in force.
    pub fn has_acls(&self) -> bool {
        self.policy.is_some()
    }
}

/// Gives an embedding program's rules the one that [`Policy`] has: a table's dead letters need READ on its topic.
struct WithDeadLetters(Arc<dyn Authorizer>);

impl Authorizer for WithDeadLetters {
    fn authorize(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict {
        let (Operation::Read, Resource::Topic(name)) = (operation, resource) else {
            return self.0.authorize(context, operation, resource);
        };
        let mut topics = std::iter::successors(Some(name), |it| topic_of_dead_letters(it));
        let allows =
            |it| self.0.authorize(context, operation, Resource::Topic(it)) == Verdict::Allowed;
        if topics.all(allows) { Verdict::Allowed } else { Verdict::Denied }
    }
}

impl Node {
    /// Whether the ACLs let a caller use the controller listener. `image` is the controller's metadata, not the
    /// broker's, because brokers need that listener to catch up. With an empty image only super users pass.
    pub fn allows_member(&self, principal: &str, peer: IpAddr, image: &Image) -> bool {
        let Some(policy) = &self.security.authorization.policy else { return true };
        let access = Access::new(
            principal,
            peer,
            acl::Operation::ClusterAction,
            ResourceType::Cluster,
            CLUSTER,
        );
        let decision = policy.decide(image.cluster_id().map(|_| image.acls()), &access);
        if !decision.is_allowed() {
            self.security.authorization.denied.record(&access, decision);
        }
        decision.is_allowed()
    }

    /// The accesses that the ACLs have denied.
    pub fn denied_accesses(&self) -> &Audit {
        &self.security.authorization.denied
    }

    /// The accesses that the ACLs have allowed. The node records them only once the shell enables this audit.
    pub fn allowed_accesses(&self) -> &Audit {
        &self.security.authorization.allowed
    }
}

/// Checks permissions against one metadata image.
pub(crate) struct Check<'a> {
    authorization: &'a Authorization,
    view: &'a View,
    audit_mode: AuditMode,
}

impl<'a> Check<'a> {
    /// Creates a permission checker that writes nothing to the audit log.
    pub fn silent(authorization: &'a Authorization, view: &'a View) -> Self {
        Self { authorization, view, audit_mode: AuditMode::Neither }
    }

    #[inline]
    pub fn allows(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        (!self.authorization.has_acls()
            || self.acls_allow(&access(context, acl_operation(operation), acl_resource(resource))))
            && self.authorization.embedded.authorize(context, operation, resource)
                == Verdict::Allowed
    }

    fn acls_allow(&self, access: &Access<'_>) -> bool {
        let Some(policy) = &self.authorization.policy else { return true };
        self.audit_decision(access, policy.decide(self.acls(), access))
    }

    /// Returns the ACLs, or `None` until this broker's metadata has caught up, because stale metadata may lack a deny
    /// ACL.
    fn acls(&self) -> Option<&Acls> {
        self.view.has_caught_up.then(|| self.view.image.acls())
    }

    fn audit_decision(&self, access: &Access<'_>, decision: acl::Decision<'_>) -> bool {
        match (decision.is_allowed(), self.audit_mode) {
            (true, AuditMode::Both | AuditMode::IfAllowed) => {
                self.authorization.allowed.record(access, decision)
            }
            (false, AuditMode::Both) => self.authorization.denied.record(access, decision),
            _ => {}
        }
        decision.is_allowed()
    }
}

impl Authorizer for Check<'_> {
    fn authorize(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict {
        if self.allows(context, operation, resource) { Verdict::Allowed } else { Verdict::Denied }
    }
}

impl Call<'_> {
    /// Whether the request's principal is authorized for `operation` on `resource`. Records the decision in the audit
    /// log.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.check(AuditMode::Both).allows(self.context, operation, resource)
    }

    /// Like `allows`, without the audit log. Use it to filter a list, or if the handler checks again later.
    pub(crate) fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.check(AuditMode::Neither).allows(self.context, operation, resource)
    }

    /// Whether the sender has a cluster-wide permission that replaces a check on a specific resource. A denial is not
    /// audited, because the specific check may still allow the request.
    pub(crate) fn has_cluster_permission(&self, operation: Operation) -> bool {
        self.check(AuditMode::IfAllowed).allows(self.context, operation, Resource::Cluster)
    }

    /// Like [`Call::allows`], for user and delegation token resources. Only the ACLs are checked, because the embedded
    /// authorizer has no such resource types.
    pub fn allows_acl(&self, operation: acl::Operation, kind: ResourceType, name: &str) -> bool {
        self.check(AuditMode::Both).acls_allow(&access(self.context, operation, (kind, name)))
    }

    /// Like `allows_acl`, but does not write to the audit log.
    pub fn would_allow_acl(
        &self,
        operation: acl::Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        self.check(AuditMode::Neither).acls_allow(&access(self.context, operation, (kind, name)))
    }

    /// Whether the sender may write to at least one topic. With ACLs, that topic need not exist yet.
    pub(crate) fn may_write_some_topic(&self) -> bool {
        let check = self.check(AuditMode::Both);
        let by_acls = check.authorization.policy.as_ref().is_none_or(|policy| {
            let access =
                access(self.context, acl::Operation::Write, (ResourceType::Topic, WILDCARD));
            check.audit_decision(&access, policy.decide_for_some(check.acls(), &access))
        });
        let embedded = |operation, resource| {
            check.authorization.embedded.authorize(self.context, operation, resource)
                == Verdict::Allowed
        };
        let mut topics = self.view.image.topics_by_name();
        by_acls
            && (embedded(Operation::IdempotentWrite, Resource::Cluster)
                || topics.any(|topic| embedded(Operation::Write, Resource::Topic(&topic.name))))
    }

    /// Whether no rule applies to the sender: it is a super user, or the cluster has no ACLs.
    pub(crate) fn allows_everything(&self) -> bool {
        let Authorization { embedded, policy, .. } = &*self.node.security.authorization;
        embedded.allows_all()
            && policy.as_ref().is_none_or(|policy| policy.is_super_user(&self.context.principal))
    }

    /// Whether the sender may describe each topic, also those that only another cluster or a backup has.
    pub(crate) fn may_describe_all(&self) -> bool {
        let check = self.check(AuditMode::Neither);
        let Authorization { embedded, policy, .. } = check.authorization;
        let access =
            access(self.context, acl::Operation::Describe, (ResourceType::Topic, WILDCARD));
        policy.as_ref().is_none_or(|policy| policy.allows_on_all(check.acls(), &access))
            && (embedded.allows_all()
                || self.view.image.topics().all(|topic| self.may_describe(&topic.name)))
    }

    /// The bit field of the operations that the sender may perform on a resource (KIP-430). For the cluster resource,
    /// it is 0 unless the sender has Describe permission.
    pub(crate) fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        if resource == Resource::Cluster && !self.would_allow(Operation::Describe, resource) {
            return 0;
        }
        authorizer::authorized_operations(&self.check(AuditMode::Neither), self.context, resource)
    }

    fn check(&self, audit_mode: AuditMode) -> Check<'_> {
        Check { authorization: &self.node.security.authorization, view: &self.view, audit_mode }
    }
}

fn access<'a>(
    context: &'a RequestContext,
    operation: acl::Operation,
    (kind, name): (ResourceType, &'a str),
) -> Access<'a> {
    Access::new(&context.principal, context.peer, operation, kind, name)
}

fn acl_resource(resource: Resource<'_>) -> (ResourceType, &str) {
    match resource {
        Resource::Cluster => (ResourceType::Cluster, CLUSTER),
        Resource::Topic(name) => (ResourceType::Topic, name),
        Resource::TransactionalId(id) => (ResourceType::TransactionalId, id),
        Resource::Group(id) => (ResourceType::Group, id),
    }
}

fn acl_operation(operation: Operation) -> acl::Operation {
    match operation {
        Operation::Read => acl::Operation::Read,
        Operation::Write => acl::Operation::Write,
        Operation::Create => acl::Operation::Create,
        Operation::Delete => acl::Operation::Delete,
        Operation::Alter => acl::Operation::Alter,
        Operation::Describe => acl::Operation::Describe,
        Operation::ClusterAction => acl::Operation::ClusterAction,
        Operation::DescribeConfigs => acl::Operation::DescribeConfigs,
        Operation::AlterConfigs => acl::Operation::AlterConfigs,
        Operation::IdempotentWrite => acl::Operation::IdempotentWrite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Closing(&'static str);

    impl Authorizer for Closing {
        fn authorize(&self, _: &RequestContext, _: Operation, resource: Resource<'_>) -> Verdict {
            if resource == Resource::Topic(self.0) { Verdict::Denied } else { Verdict::Allowed }
        }
    }

    #[test]
    fn an_embedded_denial_of_a_topic_covers_its_dead_letters() {
        let (rules, context) =
            (WithDeadLetters(Arc::new(Closing("a"))), RequestContext::for_tests());
        let verdict = |operation, name| rules.authorize(&context, operation, Resource::Topic(name));
        assert_eq!(verdict(Operation::Read, "a.iceberg-dlq"), Verdict::Denied);
        assert_eq!(verdict(Operation::Write, "a.iceberg-dlq"), Verdict::Allowed);
        assert_eq!(verdict(Operation::Read, "b.iceberg-dlq"), Verdict::Allowed);
    }
}
