//! DescribeAcls, CreateAcls and DeleteAcls. The results of CreateAcls and DeleteAcls are keyed by each item's index in
//! the caller's list.

use super::text;
use crate::core::operation::{Answers, Operation, controller_advice, key_result, single_key};
use crate::core::{Advice, BrokerVersions, Destination, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use headwater_protocol::messages::create_acls::{
    AclCreation, CreateAclsRequest, CreateAclsResponse,
};
use headwater_protocol::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse,
};
use headwater_protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use headwater_security::acl::{Acl, AclFilter, Fields, HostRules};

/// Kafka 4.4 and Headwater 0.1.5 added this version of ApiVersions together with ACLs for subnets. A feature level would
/// not tell, because their brokers enforce a stored subnet at any level.
const API_VERSIONS_WITH_SUBNETS: i16 = 5;
use headwater_types::ErrorCode;

/// Lists the ACLs that a filter selects.
#[derive(Clone, Debug)]
pub struct DescribeAcls(AclFilter);

/// Creates ACLs. Creating an ACL that already exists is not an error.
#[derive(Clone, Debug)]
pub struct CreateAcls(Vec<Acl>);

/// Deletes the ACLs that match any of the filters.
#[derive(Clone, Debug)]
pub struct DeleteAcls(Vec<AclFilter>);

/// Finds out how a broker compares the hosts of ACLs.
#[cfg_attr(not(feature = "net"), allow(dead_code, reason = "only the admin client runs it"))]
#[derive(Clone, Copy, Debug)]
pub(crate) struct DescribeHostRules;

impl From<AclFilter> for DescribeAcls {
    fn from(filter: AclFilter) -> Self {
        Self(filter)
    }
}

impl From<Vec<Acl>> for CreateAcls {
    fn from(acls: Vec<Acl>) -> Self {
        Self(acls)
    }
}

impl From<Vec<AclFilter>> for DeleteAcls {
    fn from(filters: Vec<AclFilter>) -> Self {
        Self(filters)
    }
}

impl Operation for DescribeAcls {
    type Value = Vec<Acl>;
    type Request = DescribeAclsRequest;

    single_key!(Controller, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], _version: i16) -> Result<Self::Request, &'static str> {
        let filter = self.0.fields();
        Ok(DescribeAclsRequest {
            resource_type_filter: filter.resource_type,
            resource_name_filter: filter.name.map(text),
            pattern_type_filter: filter.pattern,
            principal_filter: filter.principal.map(text),
            host_filter: filter.host.map(text),
            operation: filter.operation,
            permission_type: filter.permission,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: DescribeAclsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| Fields {
                resource_type: resource.resource_type,
                name: &*resource.resource_name,
                pattern: resource.pattern_type,
                principal: &*acl.principal,
                host: &*acl.host,
                operation: acl.operation,
                permission: acl.permission_type,
            })
        });
        vec![acls_result(self, (), response.error_code, response.error_message.as_deref(), acls)]
    }
}

impl Operation for DescribeHostRules {
    type Value = HostRules;
    type Request = ApiVersionsRequest;

    single_key!(Controller, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], _version: i16) -> Result<Self::Request, &'static str> {
        Ok(ApiVersionsRequest {
            client_software_name: text("headwater"),
            client_software_version: text(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: ApiVersionsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let versions = BrokerVersions::from_response(&response);
        let range = versions.range(ApiKey::ApiVersions);
        let mut features = versions.supported_features().iter();
        let rules = HostRules {
            has_subnets: range.is_some_and(|range| range.max >= API_VERSIONS_WITH_SUBNETS),
            has_all_spellings: features.any(|feature| feature.name == "headwater.version"),
        };
        vec![key_result(self, (), response.error_code, None, rules)]
    }
}

impl Operation for CreateAcls {
    type Key = usize;
    type Value = ();
    type Request = CreateAclsRequest;

    fn keys(&self) -> Vec<usize> {
        (0..self.0.len()).collect()
    }

    fn subject(&self, key: &usize) -> Subject {
        self.0.get(*key).map_or(Subject::Request, |acl| Subject::Resource(format!("the ACL {acl}")))
    }

    fn destination(&self, _key: &usize) -> Destination {
        Destination::Controller
    }

    fn request(&self, keys: &[usize], _version: i16) -> Result<Self::Request, &'static str> {
        let acls = keys.iter().filter_map(|key| self.0.get(*key)).map(Acl::fields);
        let creations = acls.map(|acl| AclCreation {
            resource_type: acl.resource_type,
            resource_name: text(acl.name),
            resource_pattern_type: acl.pattern,
            principal: text(acl.principal),
            host: text(acl.host),
            operation: acl.operation,
            permission_type: acl.permission,
            ..Default::default()
        });
        Ok(CreateAclsRequest { creations: creations.collect(), ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[usize],
        response: CreateAclsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let results = keys.iter().zip(response.results);
        results
            .map(|(key, one)| {
                key_result(self, *key, one.error_code, one.error_message.as_deref(), ())
            })
            .collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}

impl Operation for DeleteAcls {
    type Key = usize;
    type Value = Vec<Acl>;
    type Request = DeleteAclsRequest;

    fn keys(&self) -> Vec<usize> {
        (0..self.0.len()).collect()
    }

    fn subject(&self, _key: &usize) -> Subject {
        Subject::Cluster
    }

    fn destination(&self, _key: &usize) -> Destination {
        Destination::Controller
    }

    fn request(&self, keys: &[usize], _version: i16) -> Result<Self::Request, &'static str> {
        let filters = keys.iter().filter_map(|key| self.0.get(*key)).map(AclFilter::fields);
        let filters = filters.map(|filter| DeleteAclsFilter {
            resource_type_filter: filter.resource_type,
            resource_name_filter: filter.name.map(text),
            pattern_type_filter: filter.pattern,
            principal_filter: filter.principal.map(text),
            host_filter: filter.host.map(text),
            operation: filter.operation,
            permission_type: filter.permission,
            ..Default::default()
        });
        Ok(DeleteAclsRequest { filters: filters.collect(), ..Default::default() })
    }

    fn answered(
        &self,
        keys: &[usize],
        response: DeleteAclsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let answers = keys.iter().zip(&response.filter_results).map(|(key, result)| {
            // Kafka with ZooKeeper may report errors for individual ACLs.
            let (code, message) = match result.matching_acls.iter().find(|acl| acl.error_code != 0)
            {
                Some(acl) => (acl.error_code, &acl.error_message),
                None => (result.error_code, &result.error_message),
            };
            let acls = result.matching_acls.iter().map(|acl| Fields {
                resource_type: acl.resource_type,
                name: &*acl.resource_name,
                pattern: acl.pattern_type,
                principal: &*acl.principal,
                host: &*acl.host,
                operation: acl.operation,
                permission: acl.permission_type,
            });
            acls_result(self, *key, code, message.as_deref(), acls)
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}

/// Converts a response's ACLs into a sorted list. One ACL of an unknown kind makes the whole result an error, because a
/// list without it would look complete.
fn acls_result<'a, O: Operation<Value = Vec<Acl>>>(
    call: &O,
    key: O::Key,
    code: i16,
    message: Option<&str>,
    acls: impl Iterator<Item = Fields<&'a str>>,
) -> (O::Key, Result<Vec<Acl>, Refusal>) {
    match acls.map(Acl::from_fields).collect::<Result<Vec<_>, _>>() {
        Ok(mut acls) => {
            acls.sort();
            key_result(call, key, code, message, acls)
        }
        Err(error) => {
            let text = format!("The answer has an ACL that this client cannot read: {error}");
            key_result(call, key, ErrorCode::UnknownServerError.code(), Some(&text), Vec::new())
        }
    }
}
