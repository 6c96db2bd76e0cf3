//! DeleteGroups.

use crate::core::admin::text;
use crate::core::operation::{Answers, Operation, key_result};
use crate::core::{Advice, Refusal};
use headwater_protocol::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};

/// Deletes groups and all their offsets. A group must be empty to be deleted.
#[derive(Clone, Debug, Default)]
pub struct DeleteGroups {
    /// The groups to delete.
    pub groups: Vec<String>,
}

impl Operation for DeleteGroups {
    type Key = String;
    type Value = ();
    type Request = DeleteGroupsRequest;

    keyed_by_group!();

    fn request(&self, keys: &[String], _version: i16) -> Result<DeleteGroupsRequest, &'static str> {
        let groups_names = keys.iter().map(|group| text(group)).collect();
        Ok(DeleteGroupsRequest { groups_names, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[String],
        response: DeleteGroupsResponse,
        _version: i16,
    ) -> Answers<Self> {
        let each = response.results.iter().map(|result| {
            let message = result.error_message.as_deref();
            key_result(self, result.group_id.to_string(), result.error_code, message, ())
        });
        each.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        super::advice(refusal)
    }
}
