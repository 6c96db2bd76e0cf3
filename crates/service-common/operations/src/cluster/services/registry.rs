//! Finds registries that refuse changes, from their group's description.
//!
//! It never calls a member's address, because a copy of a cluster has those of the original.

use super::rules::field;
use headwater_client::{AdminClient, Destination};
use headwater_protocol::messages::describe_groups::{DescribeGroupsRequest, DescribedGroupMember};
use headwater_types::ErrorCode;

/// The `error` in the assignment of a registry whose address the leader has too.
const DUPLICATE_URL: i64 = 1;

/// The group's members that refuse changes, each with its reason. The error says why that is unknown.
pub async fn refusing(admin: &AdminClient, group: &str) -> Result<Vec<String>, String> {
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let coordinator = Destination::Coordinator { group: group.to_owned() };
    let response =
        admin.client().call(&coordinator, &request).await.map_err(|it| it.to_string())?;
    let described = response.groups.first().ok_or("no answer")?;
    match (described.error_code, &*described.group_state) {
        (0, "Stable") => Ok(described.members.iter().filter_map(refusal).collect()),
        (0, _) => Err("the registries are electing a leader".to_owned()),
        (code, _) if code == ErrorCode::GroupAuthorizationFailed.code() => {
            Err("it needs DESCRIBE on the group".to_owned())
        }
        (code, _) => Err(format!("error {code}")),
    }
}

fn refusal(member: &DescribedGroupMember) -> Option<String> {
    let (metadata, assignment) = (&member.member_metadata, &member.member_assignment);
    let (own, error) = (field(metadata, "/refuses_changes"), field(assignment, "/error"));
    let reason = match own.as_str() {
        Some("topic_lost") => "its topic was deleted, or has lost records",
        Some("topic_unsafe") => "its topic is unreadable, or is not only compacted",
        Some("write_denied") => "its last write was denied, so it needs WRITE on its topic",
        Some(other) => other,
        None if error == DUPLICATE_URL => "another registry has the same host.name and port",
        None if error == 0 && field(assignment, "/master").is_null() => {
            "no registry has leader.eligibility=true"
        }
        None => return None,
    };
    let (host, port) = (field(metadata, "/host"), field(metadata, "/port"));
    Some(format!("{}:{port} ({reason})", host.as_str().unwrap_or("?")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_refuses_changes_by_its_own_word_or_without_a_leader() {
        let judge = |own: &str, assignment: &str| {
            refusal(&DescribedGroupMember {
                member_metadata: format!(r#"{{"host":"r","port":8081{own}}}"#).into(),
                member_assignment: assignment.to_owned().into(),
                ..Default::default()
            })
        };
        let led = r#"{"error":0,"master":"a"}"#;
        assert_eq!((judge("", led), judge("", "")), (None, None));
        assert_eq!(judge(r#","refuses_changes":"new""#, led).unwrap(), "r:8081 (new)");
        assert!(judge("", r#"{"error":0,"master":null}"#).unwrap().contains("leader.eligibility"));
        assert!(judge("", r#"{"error":1,"master":"a"}"#).unwrap().contains("host.name"));
    }
}
