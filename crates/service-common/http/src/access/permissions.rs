//! The permissions of one caller at one moment.

use super::audit::{self, TARGET};
use super::authorizer::{ENABLED, Rules};
use axum::http::StatusCode;
use headwater_security::Principal;
pub use headwater_security::acl::derived::topic_of_subject;
use headwater_security::acl::derived::{deleted_rows_of, mark_of, topic_of_dead_letters};
use headwater_security::acl::{Access, CLUSTER, Operation, ResourceType};
use headwater_settings::full_name;
use std::borrow::Cow;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

/// A thing that a service protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster.
    Cluster,
    /// A topic.
    Topic(&'a str),
    /// A group.
    Group(&'a str),
    /// A transactional id.
    TransactionalId(&'a str),
    /// A subject has the ACLs of [its topic](topic_of_subject).
    Subject(&'a str),
    /// The connector `NAME` has the ACLs of the group `connect-NAME`, which is also a sink's consumer group.
    Connector(&'a str),
}

impl<'a> Resource<'a> {
    /// The resource as ACLs name it.
    pub(crate) fn in_acls(self) -> (ResourceType, Cow<'a, str>) {
        match self {
            Self::Cluster => (ResourceType::Cluster, CLUSTER.into()),
            Self::Topic(name) => (ResourceType::Topic, name.into()),
            Self::Group(name) => (ResourceType::Group, name.into()),
            Self::TransactionalId(name) => (ResourceType::TransactionalId, name.into()),
            Self::Subject(name) => (ResourceType::Topic, topic_of_subject(name).into()),
            Self::Connector(name) => (ResourceType::Group, format!("connect-{name}").into()),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => formatter.write_str("the cluster"),
            Self::Topic(name) => write!(formatter, "the topic {name}"),
            Self::Group(name) => write!(formatter, "the group {name}"),
            Self::TransactionalId(name) => write!(formatter, "the transactional id {name}"),
            Self::Subject(name) => write!(formatter, "the subject {name}"),
            Self::Connector(name) => write!(formatter, "the connector {name}"),
        }
    }
}

/// A caller lacks a permission, or the service cannot read the ACLs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Denial {
    status: StatusCode,
    text: String,
}

impl Denial {
    pub(super) fn unchecked(reason: &str) -> Denial {
        let text = format!("The service cannot check permissions: {reason}");
        Denial { status: StatusCode::SERVICE_UNAVAILABLE, text }
    }

    /// 403, or 503 if a later attempt may succeed.
    pub fn status(&self) -> StatusCode {
        self.status
    }
}

/// Decides for one caller, by the ACLs of one moment. Each handler of a guarded service gets it as an extension.
/// Long work must ask the [`Authorizer`](super::Authorizer) again every few seconds.
#[derive(Clone)]
pub struct Permissions {
    service: &'static str,
    action: &'static str,
    principal: Principal,
    address: Option<IpAddr>,
    /// `None` allows everything.
    rules: Option<Arc<Rules>>,
    seen: Arc<Seen>,
}

/// The results of `need` so far, for the request's line in the audit log.
#[derive(Default)]
struct Seen {
    first: OnceLock<String>,
    was_denied: AtomicBool,
}

impl Permissions {
    pub(super) fn new(
        service: &'static str,
        principal: Principal,
        rules: Option<Arc<Rules>>,
    ) -> Permissions {
        Permissions { service, action: "", principal, address: None, rules, seen: Arc::default() }
    }

    /// Allows everything: for a service's own work, and for callers whom the brokers check themselves.
    pub fn unrestricted(service: &'static str, principal: Principal) -> Permissions {
        Permissions::new(service, principal, None)
    }

    /// Gives the caller's address to the audit log.
    #[must_use]
    pub fn at(self, address: IpAddr) -> Permissions {
        Permissions { address: Some(address.to_canonical()), ..self }
    }

    /// Names the action in the audit log's denials.
    #[must_use]
    pub fn doing(self, action: &'static str) -> Permissions {
        Permissions { action, ..self }
    }

    /// The permissions of another principal, by the same ACLs.
    #[must_use]
    pub fn of(&self, principal: Principal) -> Permissions {
        Permissions { principal, seen: Arc::default(), ..self.clone() }
    }

    /// The caller.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// False if the cluster has no authorizer, or the service was told to ignore it.
    pub fn is_enforced(&self) -> bool {
        self.rules.is_some()
    }

    /// Decides, and logs nothing. Use it to filter a list.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(rules) = &self.rules else { return true };
        let (kind, name) = resource.in_acls();
        let host = Ipv4Addr::UNSPECIFIED.into();
        let access = Access::new(self.principal.as_str(), host, operation, kind, &name);
        rules.policy.decide(Some(&rules.acls), &access).is_allowed()
            || (operation == Operation::Create
                && matches!(resource, Resource::Topic(_))
                && self.allows(operation, Resource::Cluster))
    }

    /// Whether the caller may describe each topic that could exist.
    pub fn may_describe_all_topics(&self) -> bool {
        let Some(rules) = &self.rules else { return true };
        let (principal, host) = (self.principal.as_str(), Ipv4Addr::UNSPECIFIED.into());
        let access = Access::new(principal, host, Operation::Describe, ResourceType::Topic, "");
        rules.policy.allows_on_all(Some(&rules.acls), &access)
    }

    /// Whether the caller may send a request for another user.
    pub(super) fn may_forward(&self) -> bool {
        self.allows(Operation::ClusterAction, Resource::Cluster)
            || self.allows(Operation::Alter, Resource::Cluster)
    }

    /// Decides, and logs a denial. The first resource of a request is the object in its audit line.
    ///
    /// # Errors
    /// The caller lacks the permission.
    pub fn need(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denial> {
        self.seen.first.get_or_init(|| object(resource));
        self.check(operation, resource).inspect_err(|_| {
            self.seen.was_denied.store(true, Relaxed);
            self.audit_denial(self.action, &object(resource), &format!("lacks {operation}"));
        })
    }

    /// The same, for a caller that logs the denial itself.
    ///
    /// # Errors
    /// The caller lacks the permission.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denial> {
        if self.allows(operation, resource) {
            return Ok(());
        }
        let name = resource.in_acls().1;
        if let (Operation::Read, Resource::Topic(_), Some(topic)) =
            (operation, resource, topic_of_dead_letters(&name))
            && topic_of_dead_letters(topic).is_none()
        {
            // The denial names the ACL that is missing.
            self.check(operation, Resource::Topic(topic))?;
            if self.rules.iter().zip(mark_of(&name)).any(|(rules, it)| rules.acls.contains(&it)) {
                self.check(operation, Resource::Topic(&deleted_rows_of(topic)))?;
            }
        }
        let place = match resource {
            Resource::Subject(_) => format!("{}, which {resource} follows", Resource::Topic(&name)),
            Resource::Connector(_) => {
                format!("{}, which stands for {resource}", Resource::Group(&name))
            }
            _ => resource.to_string(),
        };
        let text = format!(
            "{} lacks the permission {operation} on {place}. Add that ACL. Setting {}=false \
             instead would give every caller all of this service's own permissions",
            self.principal,
            full_name(self.service, ENABLED)
        );
        Err(Denial { status: StatusCode::FORBIDDEN, text })
    }

    /// Logs a change that its route cannot name, such as one statement of several. Pass no secret.
    pub fn audit(&self, action: &str, object: &str, outcome: &str) {
        self.log(true, action, object, outcome);
    }

    /// Logs a denial, unless this minute has had too many.
    pub fn audit_denial(&self, action: &str, object: &str, reason: &str) {
        if audit::has_room_for_denial() {
            self.log(true, action, object, &format!("denied: {reason}"));
        }
    }

    pub(super) fn first_needed(&self) -> Option<&str> {
        self.seen.first.get().map(String::as_str)
    }

    pub(super) fn was_denied(&self) -> bool {
        self.seen.was_denied.load(Relaxed)
    }

    pub(super) fn log(&self, is_notable: bool, action: &str, object: &str, outcome: &str) {
        let (service, principal) = (self.service, self.principal.as_str());
        let address = self.address.map(tracing::field::display);
        let object = audit::shortened(object);
        if is_notable {
            tracing::info!(target: TARGET, service, principal, address, action, object, outcome, "request");
        } else {
            tracing::debug!(target: TARGET, service, principal, address, action, object, outcome, "request");
        }
    }
}

fn object(resource: Resource<'_>) -> String {
    resource.to_string().split_off("the ".len())
}

impl fmt::Debug for Permissions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Permissions").field("of", &self.principal).finish_non_exhaustive()
    }
}
