//! The authorizer's settings, and the order in which it decides.

use super::derived::{deleted_rows_of, mark_of, topic_of_dead_letters, topic_of_deleted_rows};
use super::{Acl, Acls, Operation, Permission, Resource, ResourceType};
use std::fmt;
use std::net::IpAddr;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The settings of the authorizer. The default has no super user and denies where no ACL exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    super_users: Vec<Box<str>>,
    allows_without_acls: bool,
}

/// One operation that a principal wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Access<'a> {
    /// `TYPE:NAME`.
    pub principal: &'a str,
    /// The client's address.
    pub host: IpAddr,
    /// The operation.
    pub operation: Operation,
    /// The type of the resource.
    pub resource_type: ResourceType,
    /// The name of the resource.
    pub name: &'a str,
}

/// The reason why an access is allowed or denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Decision<'a> {
    /// Allowed: `super.users` names the principal.
    SuperUser,
    /// Denied: the node has not loaded the ACLs yet.
    NotLoaded,
    /// This ACL allows or denies.
    Acl(&'a Acl),
    /// Denied: the resource has ACLs, and none of them allows the access.
    NotAllowed,
    /// Allowed: the resource has no ACL, and `allow.everyone.if.no.acl.found` is true.
    Open,
    /// Denied: the resource has no ACL.
    Closed,
    /// Denied: the topic holds the dead letters of an Iceberg table, and the principal may not read the table's topic.
    SecretDeadLetters,
    /// Denied: the topic may hold dead letters of a deleted topic, and the principal may not read `@deleted:TOPIC`.
    DeletedDeadLetters,
}

impl Policy {
    /// Reads `authorizer.class.name`, `super.users` and `allow.everyone.if.no.acl.found`. Without the
    /// first there is no policy, and everything is allowed.
    ///
    /// # Errors
    /// A text that names the wrong setting and the remedy.
    pub fn from_settings(
        setting: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<Policy>, String> {
        let text = |name| setting(name).unwrap_or_default();
        match text("authorizer.class.name").trim() {
            "" => return Ok(None),
            STANDARD_AUTHORIZER => {}
            other => {
                return Err(format!(
                    "authorizer.class.name is {other}, but Headwater runs no Java classes: set it to \
                     {STANDARD_AUTHORIZER}, whose rules are built in"
                ));
            }
        }
        // Only semicolons separate entries, because distinguished names contain commas.
        let super_users: Vec<Box<str>> = text("super.users")
            .split(';')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .map(Box::from)
            .collect();
        if let Some(name) = super_users.iter().find(|name| !name.contains(':')) {
            return Err(format!("super.users names {name} without a type: write User:{name}"));
        }
        let allows_without_acls =
            text("allow.everyone.if.no.acl.found").trim().eq_ignore_ascii_case("true");
        Ok(Some(Policy { super_users, allows_without_acls }))
    }

    /// Whether `super.users` names a principal.
    pub fn is_super_user(&self, principal: &str) -> bool {
        self.super_users.iter().any(|name| **name == *principal)
    }

    /// Decides on an access, and allocates nothing. `acls` is `None` until the node has loaded its metadata.
    ///
    /// READ on the topic `TOPIC.iceberg-dlq` also needs READ on `TOPIC`, because it holds that topic's records. If
    /// `TOPIC` was created again, it needs READ on `@deleted:TOPIC` too. Only these checks allocate.
    pub fn decide<'a>(&self, acls: Option<&'a Acls>, access: &Access<'_>) -> Decision<'a> {
        if self.is_super_user(access.principal) {
            return Decision::SuperUser;
        }
        let Some(acls) = acls else { return Decision::NotLoaded };
        let decision = self.decide_by_acls(acls, access, access.name);
        if (access.operation, access.resource_type) != (Operation::Read, ResourceType::Topic) {
            return decision;
        }
        let mut name = access.name;
        while let Some(topic) = topic_of_dead_letters(name).filter(|_| decision.is_allowed()) {
            if !self.decide_by_acls(acls, access, topic).is_allowed() {
                return Decision::SecretDeadLetters;
            } else if mark_of(name).is_some_and(|it| acls.contains(&it))
                && !self.decide_by_acls(acls, access, &deleted_rows_of(topic)).is_allowed()
            {
                return Decision::DeletedDeadLetters;
            }
            name = topic;
        }
        decision
    }

    fn decide_by_acls<'a>(&self, acls: &'a Acls, access: &Access<'_>, name: &str) -> Decision<'a> {
        let of = |name| acls.decide(access, Resource::literal(access.resource_type, name));
        of(name).unwrap_or_else(|| {
            // The rows of a deleted topic are open only if its name is.
            let topic =
                topic_of_deleted_rows(name).filter(|_| access.resource_type == ResourceType::Topic);
            let is_open = self.allows_without_acls && topic.and_then(of).is_none();
            if is_open { Decision::Open } else { Decision::Closed }
        })
    }

    /// Whether the access is allowed on each resource of its type that could exist, ignoring the name in `access`. It
    /// scans all ACLs.
    pub fn allows_on_all(&self, acls: Option<&Acls>, access: &Access<'_>) -> bool {
        let allows = |name: &str| self.decide(acls, &Access { name, ..*access }).is_allowed();
        let resources = acls.into_iter().flat_map(Acls::iter).map(Acl::resource);
        let mut resources = resources.filter(|it| {
            it.kind == access.resource_type && topic_of_deleted_rows(it.name).is_none()
        });
        // Only the ACLs for `*` apply to the empty name. Any other ACL can close its own names.
        self.is_super_user(access.principal) || allows("") && resources.all(|it| allows(it.name))
    }

    /// Decides whether the access is allowed on at least one resource of its type, ignoring the name in `access`. Kafka
    /// calls this `authorizeByResourceType`. Except for WRITE on topics, it may scan every resource of the type.
    pub fn decide_for_some<'a>(&self, acls: Option<&'a Acls>, access: &Access<'_>) -> Decision<'a> {
        // Only the ACLs for `*` apply to the empty name.
        match self.decide(acls, &Access { name: "", ..*access }) {
            Decision::NotAllowed | Decision::Closed => {
                acls.and_then(|acls| acls.allowing_some(access)).unwrap_or(Decision::NotAllowed)
            }
            decision => decision,
        }
    }
}

impl<'a> Access<'a> {
    /// An IPv4 address that a socket reports in the form of IPv6 counts as IPv4.
    pub fn new(
        principal: &'a str,
        host: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
        name: &'a str,
    ) -> Self {
        Access { principal, host: host.to_canonical(), operation, resource_type, name }
    }
}

impl fmt::Display for Access<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Access { host, operation, resource_type, .. } = self;
        let [principal, name] = [self.principal, self.name].map(str::escape_debug);
        write!(formatter, "{principal} from {host} to {operation} {resource_type}:{name}")
    }
}

impl Decision<'_> {
    /// Whether the access is allowed.
    pub fn is_allowed(&self) -> bool {
        match self {
            Decision::SuperUser | Decision::Open => true,
            Decision::Acl(acl) => acl.permission() == Permission::Allow,
            Decision::NotLoaded
            | Decision::NotAllowed
            | Decision::Closed
            | Decision::SecretDeadLetters
            | Decision::DeletedDeadLetters => false,
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Decision::Acl(acl) => return write!(formatter, "an ACL says {acl}"),
            Decision::SuperUser => "super.users names the principal",
            Decision::NotLoaded => {
                "the ACLs are not loaded yet, and super.users does not name the principal"
            }
            Decision::NotAllowed => "no ACL of the resource allows it",
            Decision::Open => "the resource has no ACL, and allow.everyone.if.no.acl.found is true",
            Decision::Closed => "the resource has no ACL",
            Decision::DeletedDeadLetters => {
                "the table's topic was created again, so its dead letters also need READ on the topic @deleted:TOPIC"
            }
            Decision::SecretDeadLetters => {
                "the dead letters of a table also need READ on the table's topic"
            }
        })
    }
}
