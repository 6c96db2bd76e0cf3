//! Test helpers for a broker with ACLs enabled. The broker's default connection belongs to a super user.

use super::{Broker, Options};
use headwater_node::{ConnectionId, RequestContext};
use headwater_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use headwater_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use headwater_security::acl::{Operation, Permission, Resource};

impl Options {
    pub fn with_acls() -> Self {
        let settings = vec![
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        Self { settings, ..Self::default() }
    }
}

pub fn allowing(principal: &str, operation: Operation, resource: Resource<'_>) -> AclCreation {
    AclCreation {
        resource_type: resource.kind.code(),
        resource_name: resource.name.into(),
        resource_pattern_type: resource.pattern.code(),
        principal: principal.into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: Permission::Allow.code(),
        ..Default::default()
    }
}

/// The filter for all ACLs of a principal.
pub fn naming(principal: &str) -> DeleteAclsFilter {
    const ANY: i8 = 1;
    DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: Some(principal.into()),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

impl Broker {
    pub fn connect_as(&mut self, principal: &str) -> ConnectionId {
        let principal = principal.into();
        self.worker
            .connect(|connection| RequestContext { principal, ..super::anonymous(connection) })
    }

    pub fn grant(&mut self, principal: &str, operation: Operation, resource: Resource<'_>) {
        let creations = vec![allowing(principal, operation, resource)];
        let response = self.request(3, &CreateAclsRequest { creations, ..Default::default() });
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
    }

    pub fn revoke_all(&mut self, principal: &str) {
        let response = self.request(
            3,
            &DeleteAclsRequest { filters: vec![naming(principal)], ..Default::default() },
        );
        assert!(!response.filter_results[0].matching_acls.is_empty(), "{response:?}");
    }
}
