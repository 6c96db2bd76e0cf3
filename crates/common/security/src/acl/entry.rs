//! One ACL, and the checks that Kafka makes before it stores one.

use super::host::{Hosts, InvalidHost, Subnet, java_address};
use super::{CLUSTER, Operation, PatternType, Permission, ResourceType, WILDCARD};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The longest string of Kafka's protocol. DescribeAcls could not show a longer one.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// An unvalidated ACL or filter, as it appears in requests and records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fields<T> {
    /// The code of a [`ResourceType`].
    pub resource_type: i8,
    /// The name of the resource.
    pub name: T,
    /// The code of a [`PatternType`].
    pub pattern: i8,
    /// `TYPE:NAME`.
    pub principal: T,
    /// The address or the subnet of the client, or `*`.
    pub host: T,
    /// The code of an [`Operation`].
    pub operation: i8,
    /// The code of a [`Permission`].
    pub permission: i8,
}

/// The reason why an ACL or a filter is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    /// The named field has an unknown code, or a wildcard code such as `ANY`.
    #[error("Invalid {0} {1}")]
    Code(&'static str, i8),
    /// The resource has no name.
    #[error("Invalid empty resource name")]
    EmptyName,
    /// The cluster has another name than [`CLUSTER`].
    #[error("The only valid name for the CLUSTER resource is {CLUSTER}")]
    ClusterName,
    /// The principal has no type.
    #[error("A principal needs a type and a colon before its name, as in User:alice")]
    Principal,
    /// A string does not fit into Kafka's protocol.
    #[error("A name, a principal or a host has more than {TEXT_BYTES_MAX} bytes")]
    TooLong,
}

/// The resources that an ACL is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource<'a> {
    /// Their type.
    pub kind: ResourceType,
    /// Their name, or its beginning.
    pub name: &'a str,
    /// Whether `name` is a literal name or a prefix.
    pub pattern: PatternType,
}

impl<'a> Resource<'a> {
    /// The cluster.
    pub const CLUSTER: Resource<'static> = Resource::literal(ResourceType::Cluster, CLUSTER);

    /// The resource with this name. The name `*` stands for all of the type.
    pub const fn literal(kind: ResourceType, name: &'a str) -> Self {
        Resource { kind, name, pattern: PatternType::Literal }
    }

    /// The resources whose names begin with `prefix`.
    pub const fn prefixed(kind: ResourceType, prefix: &'a str) -> Self {
        Resource { kind, name: prefix, pattern: PatternType::Prefixed }
    }

    pub(super) fn includes(&self, name: &str) -> bool {
        match self.pattern {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(self.name),
        }
    }
}

/// Allows or denies one principal one operation on some resources. A clone allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Acl {
    kind: ResourceType,
    texts: Arc<Texts>,
    pattern: PatternType,
    operation: Operation,
    permission: Permission,
    hosts: Hosts,
}

/// The parts of an ACL that a decision does not read.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Texts {
    name: Box<str>,
    principal: Box<str>,
    host: Box<str>,
}

impl Acl {
    /// An ALLOW ACL for all hosts.
    ///
    /// # Errors
    /// As for [`Acl::from_fields`].
    pub fn allow(
        principal: &str,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Acl, InvalidAcl> {
        Acl::from_fields(Fields {
            resource_type: resource.kind.code(),
            name: resource.name,
            pattern: resource.pattern.code(),
            principal,
            host: WILDCARD,
            operation: operation.code(),
            permission: Permission::Allow.code(),
        })
    }

    /// A DENY ACL for all hosts.
    ///
    /// # Errors
    /// As for [`Acl::from_fields`].
    pub fn deny(
        principal: &str,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Acl, InvalidAcl> {
        Ok(Acl { permission: Permission::Deny, ..Acl::allow(principal, operation, resource)? })
    }

    /// The same ACL for clients with one address only.
    #[must_use]
    pub fn at_host(self, host: IpAddr) -> Acl {
        let host = host.to_canonical();
        let (name, principal) = (self.texts.name.clone(), self.texts.principal.clone());
        let texts = Arc::new(Texts { name, principal, host: java_address(host).into() });
        Acl { texts, hosts: Hosts::Within(host.into()), ..self }
    }

    /// The same ACL with another host, such as `10.0.0.0/8`. The text stays as it is.
    ///
    /// # Errors
    /// As for [`Acl::from_fields`].
    pub fn with_host(&self, host: &str) -> Result<Acl, InvalidAcl> {
        Acl::from_fields(Fields { host, ..self.fields() })
    }

    /// Checks the host of a new ACL. A stored ACL may fail this check, and then matches no client.
    ///
    /// # Errors
    /// If Kafka would not create it.
    pub fn check_host(&self) -> Result<(), InvalidHost> {
        match self.host() {
            "" => Err(InvalidHost::Empty),
            host if host.contains('/') && self.hosts == Hosts::None => {
                Err(InvalidHost::Subnet(host.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Checks an ACL from a request or a record. A new one must also pass [`Acl::check_host`].
    ///
    /// # Errors
    /// If no release of Kafka would store it.
    pub fn from_fields(fields: Fields<&str>) -> Result<Acl, InvalidAcl> {
        let Fields { resource_type, name, pattern, principal, host, operation, permission } =
            fields;
        let kind = decode("resource type", resource_type, ResourceType::from_code)?;
        if kind == ResourceType::Cluster && name != CLUSTER {
            return Err(InvalidAcl::ClusterName);
        }
        if name.is_empty() {
            return Err(InvalidAcl::EmptyName);
        }
        if !principal.contains(':') {
            return Err(InvalidAcl::Principal);
        }
        if [name, principal, host].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(InvalidAcl::TooLong);
        }
        Ok(Acl {
            kind,
            pattern: decode("pattern type", pattern, PatternType::from_code)?,
            operation: decode("operation", operation, Operation::from_code)?,
            permission: decode("permission type", permission, Permission::from_code)?,
            hosts: Hosts::parse(host),
            texts: Arc::new(Texts {
                name: name.into(),
                principal: principal.into(),
                host: host.into(),
            }),
        })
    }

    /// The ACL for a request or a record.
    pub fn fields(&self) -> Fields<&str> {
        Fields {
            resource_type: self.kind.code(),
            name: &self.texts.name,
            pattern: self.pattern.code(),
            principal: self.principal(),
            host: self.host(),
            operation: self.operation.code(),
            permission: self.permission.code(),
        }
    }

    /// The resources that it is about.
    pub fn resource(&self) -> Resource<'_> {
        Resource { kind: self.kind, name: &self.texts.name, pattern: self.pattern }
    }

    /// `TYPE:NAME`, or `User:*` for everyone.
    pub fn principal(&self) -> &str {
        &self.texts.principal
    }

    /// The client's address or subnet as it was given, or `*` for every client.
    pub fn host(&self) -> &str {
        &self.texts.host
    }

    /// The addresses that its host names. `None` for `*`, and for a host that matches no client.
    pub fn subnet(&self) -> Option<Subnet> {
        match self.hosts {
            Hosts::Within(subnet) => Some(subnet),
            Hosts::All | Hosts::None => None,
        }
    }

    /// Whether its host is a valid `ADDRESS/LENGTH`, which Kafka before 4.4 and Headwater before 0.1.5 do not enforce.
    pub fn has_cidr_host(&self) -> bool {
        self.subnet().is_some() && self.host().contains('/')
    }

    pub(super) fn hosts(&self) -> Hosts {
        self.hosts
    }

    /// The operation that it allows or denies.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// Whether it allows or denies.
    pub fn permission(&self) -> Permission {
        self.permission
    }

    /// Whether it covers an operation. Only an ACL that allows implies other operations.
    pub(super) fn covers(&self, wanted: Operation) -> bool {
        use Operation::*;
        match (self.operation, wanted) {
            (All, _) => true,
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
                self.permission == Permission::Allow
            }
            (own, wanted) => own == wanted,
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { kind, pattern, operation, permission, .. } = self;
        let [name, principal, host] =
            [&*self.texts.name, self.principal(), self.host()].map(str::escape_debug);
        write!(
            formatter,
            "{permission} {principal} from {host} to {operation} {kind}:{pattern}:{name}"
        )
    }
}

pub(super) fn decode<T>(
    field: &'static str,
    code: i8,
    read: fn(i8) -> Option<T>,
) -> Result<T, InvalidAcl> {
    read(code).ok_or(InvalidAcl::Code(field, code))
}
