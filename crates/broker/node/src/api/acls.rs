//! DescribeAcls, CreateAcls and DeleteAcls. Without an authorizer the broker responds like Apache Kafka, because
//! MirrorMaker 2 and other tools poll these APIs.

use super::support::{
    CLUSTER_NOT_ALLOWED, RESPONSE_ITEMS_MAX, Refusal, code_and_message, controller_deadline,
    outcome, refusal_of_size,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use headwater_metadata::command::{Command, CommandError, CommandReply, ItemResult};
use headwater_metadata::decide::check_new_acl;
use headwater_metadata::effect;
use headwater_protocol::Refuse;
use headwater_protocol::messages::create_acls::{
    AclCreationResult, CreateAclsRequest, CreateAclsResponse,
};
use headwater_protocol::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};
use headwater_protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use headwater_protocol::wire::Str;
use headwater_security::acl::{Acl, AclFilter, Fields, InvalidAcl};
use headwater_types::ErrorCode;

pub(super) fn describe(
    call: &mut Call<'_>,
    request: DescribeAclsRequest,
) -> HandlerResult<DescribeAclsResponse> {
    if let Some((error, message)) =
        refusal(call, Operation::Describe, "No Authorizer is configured on the broker")
    {
        return HandlerResult::Now(request.refused(error, message));
    }
    let filter = AclFilter::from_fields(Fields {
        resource_type: request.resource_type_filter,
        name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    });
    let acls: Vec<_> = match filter {
        Ok(filter) => call.view.image.acls().matching(&filter).collect(),
        Err(error) => {
            return HandlerResult::Now(
                request.refused(ErrorCode::InvalidRequest, Some(error.to_string().into())),
            );
        }
    };
    let resources = acls
        .chunk_by(|one, other| one.resource() == other.resource())
        .filter_map(describe_resource);
    HandlerResult::Now(DescribeAclsResponse {
        resources: resources.collect(),
        ..Default::default()
    })
}

/// The ACLs of one resource.
fn describe_resource(acls: &[&Acl]) -> Option<DescribeAclsResource> {
    let first = acls.first()?.fields();
    let acls = acls.iter().map(|acl| acl.fields()).map(|acl| AclDescription {
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation,
        permission_type: acl.permission,
        ..Default::default()
    });
    Some(DescribeAclsResource {
        resource_type: first.resource_type,
        resource_name: first.name.into(),
        pattern_type: first.pattern,
        acls: acls.collect(),
        ..Default::default()
    })
}

pub(super) fn create(
    call: &mut Call<'_>,
    mut request: CreateAclsRequest,
) -> HandlerResult<CreateAclsResponse> {
    if let Some((error, message)) = refusal_of_change(call, request.creations.len()) {
        request.creations.truncate(RESPONSE_ITEMS_MAX);
        return HandlerResult::Now(request.refused(error, message));
    }
    let acls = request.creations.iter().map(|acl| {
        let acl = Acl::from_fields(Fields {
            resource_type: acl.resource_type,
            name: &acl.resource_name,
            pattern: acl.resource_pattern_type,
            principal: &acl.principal,
            host: &acl.host,
            operation: acl.operation,
            permission: acl.permission_type,
        })
        .map_err(invalid)?;
        check_new_acl(&call.view.image, &acl)?;
        effect::check_acl(&call.view.image, &acl).map(|()| acl)
    });
    let acls = acls.collect();
    submit(call, acls, Command::CreateAcls, CommandReply::into_items, |outcomes| {
        let results = outcomes.into_iter().map(|one| code_and_message(one.flatten())).map(
            |(error, error_message)| AclCreationResult {
                error_code: error.code(),
                error_message,
                ..Default::default()
            },
        );
        CreateAclsResponse { results: results.collect(), ..Default::default() }
    })
}

pub(super) fn delete(
    call: &mut Call<'_>,
    mut request: DeleteAclsRequest,
) -> HandlerResult<DeleteAclsResponse> {
    if let Some((error, message)) = refusal_of_change(call, request.filters.len()) {
        request.filters.truncate(RESPONSE_ITEMS_MAX);
        return HandlerResult::Now(request.refused(error, message));
    }
    let filters = request.filters.iter().map(|filter| {
        AclFilter::from_fields(Fields {
            resource_type: filter.resource_type_filter,
            name: filter.resource_name_filter.as_deref(),
            pattern: filter.pattern_type_filter,
            principal: filter.principal_filter.as_deref(),
            host: filter.host_filter.as_deref(),
            operation: filter.operation,
            permission: filter.permission_type,
        })
        .map_err(invalid)
    });
    submit(call, filters.collect(), Command::DeleteAcls, CommandReply::into_acls, |outcomes| {
        DeleteAclsResponse {
            filter_results: outcomes.into_iter().map(filter_result).collect(),
            ..Default::default()
        }
    })
}

fn filter_result(outcome: ItemResult<Vec<Acl>>) -> DeleteAclsFilterResult {
    let acls = outcome.iter().flatten().map(Acl::fields).map(|acl| DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.name.into(),
        pattern_type: acl.pattern,
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation,
        permission_type: acl.permission,
        ..Default::default()
    });
    let matching_acls = acls.collect();
    let (error, error_message) = code_and_message(outcome);
    DeleteAclsFilterResult {
        error_code: error.code(),
        error_message,
        matching_acls,
        ..Default::default()
    }
}

fn invalid(error: InvalidAcl) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, error.to_string())
}

/// Sends the valid items to the controller. `respond` gets an outcome for each item, in the request's order.
fn submit<I, O: 'static, T: 'static>(
    call: &mut Call<'_>,
    items: Vec<ItemResult<I>>,
    command: fn(Vec<I>) -> Command,
    pick: fn(CommandReply) -> Option<Vec<O>>,
    respond: fn(Vec<ItemResult<O>>) -> T,
) -> HandlerResult<T> {
    let mut valid = Vec::new();
    let checks: Vec<_> = items.into_iter().map(|item| item.map(|item| valid.push(item))).collect();
    let finish = move |decided: ItemResult<Vec<O>>| {
        let mut decided = decided.map(Vec::into_iter);
        let outcomes = checks.iter().map(|check| match (check, &mut decided) {
            (Err(error), _) => Err(error.clone()),
            (Ok(()), Err(error)) => Err(error.clone()),
            (Ok(()), Ok(each)) => {
                each.next().ok_or(CommandError::bare(ErrorCode::UnknownServerError))
            }
        });
        respond(outcomes.collect())
    };
    if valid.is_empty() {
        return HandlerResult::Now(finish(Ok(Vec::new())));
    }
    call.command(command(valid));
    AwaitCommand::park(controller_deadline(call), move |_, wake| finish(outcome(wake, pick)))
}

fn refusal_of_change(call: &Call<'_>, items: usize) -> Option<Refusal> {
    refusal(call, Operation::Alter, "No Authorizer is configured.")
        .or_else(|| refusal_of_size(items))
}

/// The error for an ACL request if the caller is not authorized, or the broker has no authorizer. `disabled` is Kafka's
/// message for the second case.
fn refusal(call: &Call<'_>, operation: Operation, disabled: &'static str) -> Option<Refusal> {
    if !call.allows_on_cluster(operation) {
        return Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED)));
    }
    (!call.node.security.authorization.has_acls())
        .then(|| (ErrorCode::SecurityDisabled, Some(Str::from_static(disabled))))
}
