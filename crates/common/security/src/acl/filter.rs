//! The filters of DescribeAcls and DeleteAcls.

use super::entry::decode;
use super::{Acl, Fields, InvalidAcl, Operation, PatternType, Permission, ResourceType};

/// In a filter, the number that matches every value.
const ANY: i8 = 1;
/// The pattern type that matches the ACLs which apply to a name.
const MATCH: i8 = 2;

/// Selects ACLs. A field that is `None` matches every value, so the default matches every ACL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The type of the resource.
    pub resource_type: Option<ResourceType>,
    /// The name of the resource, as it stands in the ACL.
    pub name: Option<String>,
    /// The pattern type.
    pub pattern: Option<PatternType>,
    /// If `pattern` is `None`, prefixes of `name` and `*` match too. Kafka calls this `MATCH`.
    pub applying: bool,
    /// The principal, as it stands in the ACL. `User:*` matches only itself.
    pub principal: Option<String>,
    /// The host, as it stands in the ACL. `*` matches only itself.
    pub host: Option<String>,
    /// The operation. [`Operation::All`] matches only itself.
    pub operation: Option<Operation>,
    /// The permission.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Selects every ACL that applies to a resource: by its name, by a prefix or by `*`.
    pub fn applying_to(kind: ResourceType, name: &str) -> AclFilter {
        let name = Some(name.to_owned());
        AclFilter { resource_type: Some(kind), name, applying: true, ..AclFilter::default() }
    }

    /// Checks a filter from a request.
    ///
    /// # Errors
    /// If a field has an unknown number.
    pub fn from_fields(fields: Fields<Option<&str>>) -> Result<AclFilter, InvalidAcl> {
        fn or_any<T>(
            field: &'static str,
            code: i8,
            read: fn(i8) -> Option<T>,
        ) -> Result<Option<T>, InvalidAcl> {
            (code != ANY).then(|| decode(field, code, read)).transpose()
        }
        let applying = fields.pattern == MATCH;
        let pattern = if applying { ANY } else { fields.pattern };
        Ok(AclFilter {
            resource_type: or_any("resource type", fields.resource_type, ResourceType::from_code)?,
            name: fields.name.map(str::to_owned),
            pattern: or_any("pattern type", pattern, PatternType::from_code)?,
            applying,
            principal: fields.principal.map(str::to_owned),
            host: fields.host.map(str::to_owned),
            operation: or_any("operation", fields.operation, Operation::from_code)?,
            permission: or_any("permission type", fields.permission, Permission::from_code)?,
        })
    }

    /// The filter for a request.
    pub fn fields(&self) -> Fields<Option<&str>> {
        Fields {
            resource_type: self.resource_type.map_or(ANY, ResourceType::code),
            name: self.name.as_deref(),
            pattern: self
                .pattern
                .map_or(if self.applying { MATCH } else { ANY }, PatternType::code),
            principal: self.principal.as_deref(),
            host: self.host.as_deref(),
            operation: self.operation.map_or(ANY, Operation::code),
            permission: self.permission.map_or(ANY, Permission::code),
        }
    }

    /// Whether the filter selects an ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        let resource = acl.resource();
        let is_named = |name| match self.applying && self.pattern.is_none() {
            true => resource.includes(name),
            false => resource.name == name,
        };
        self.resource_type.is_none_or(|kind| kind == resource.kind)
            && self.pattern.is_none_or(|pattern| pattern == resource.pattern)
            && self.operation.is_none_or(|operation| operation == acl.operation())
            && self.permission.is_none_or(|permission| permission == acl.permission())
            && self.name.as_deref().is_none_or(is_named)
            && self.principal.as_deref().is_none_or(|principal| principal == acl.principal())
            && self.host.as_deref().is_none_or(|host| host == acl.host())
    }
}

/// Selects this ACL and no other.
impl From<&Acl> for AclFilter {
    fn from(acl: &Acl) -> AclFilter {
        let resource = acl.resource();
        AclFilter {
            resource_type: Some(resource.kind),
            name: Some(resource.name.to_owned()),
            pattern: Some(resource.pattern),
            applying: false,
            principal: Some(acl.principal().to_owned()),
            host: Some(acl.host().to_owned()),
            operation: Some(acl.operation()),
            permission: Some(acl.permission()),
        }
    }
}
