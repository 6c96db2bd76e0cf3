//! Answers the health check's question for the stored entries that take no effect. It comes as a DescribeLogDirs request.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::waiting::after_job;
use headwater_metadata::effect::{StoredEntry, stored_entries};
use headwater_protocol::extension::entries::IneffectiveEntry;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsResponse;
use headwater_security::acl::{ResourceType, WILDCARD};
use headwater_types::ErrorCode;
use std::sync::Arc;

const HIDDEN: &str = "entries that only a user with DESCRIBE_CONFIGS on the cluster, and DESCRIBE on their topics and \
    groups, may see";

/// The search is a job, because it reads all ACLs.
pub(super) fn describe(call: &mut Call<'_>) -> HandlerResult<DescribeLogDirsResponse> {
    let (server, image) = (Arc::clone(call.node.server()), Arc::clone(&call.view.image));
    let job = move || stored_entries(&server, &image);
    after_job(call, job, |call, found| HandlerResult::Now(respond(call, found)))
}

fn respond(call: &Call<'_>, found: Result<Vec<StoredEntry>, ErrorCode>) -> DescribeLogDirsResponse {
    let mut response = DescribeLogDirsResponse::default();
    let found = match found {
        Ok(found) => found,
        Err(error) => return DescribeLogDirsResponse { error_code: error.code(), ..response },
    };
    let may_see_configs = call.would_allow(Operation::DescribeConfigs, Resource::Cluster);
    let mut entries = Vec::new();
    for StoredEntry { subject, repair, resource } in found {
        let may_see_names = match &resource {
            Some((ResourceType::Topic, name)) if name == WILDCARD => call.may_describe_all(),
            Some((ResourceType::Topic, name)) => {
                call.would_allow(Operation::Describe, Resource::Topic(name))
            }
            Some((_, group)) => call.would_allow(Operation::Describe, Resource::Group(group)),
            None => true,
        };
        entries.push(match may_see_configs && may_see_names {
            true => IneffectiveEntry { subject, repair },
            false => IneffectiveEntry { subject: HIDDEN.to_owned(), repair: String::new() },
        });
    }
    // Neither the number of the hidden entries nor their places may show.
    entries.sort();
    entries.dedup();
    IneffectiveEntry::add_all(&entries, &mut response.unknown_tagged_fields);
    response
}
