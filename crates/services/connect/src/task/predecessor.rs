//! Removes the consumer of a crashed sink task from its group.
//!
//! The group would otherwise keep that member's partitions until its session ends, which takes 45 s by default.

use super::supervisor::Task;
use headwater_client::AdminClient;
use headwater_client::admin::{MemberToRemove, RemoveGroupMembers};

/// Call it before the task has a consumer. If a request fails, the old member's session ends as usual.
pub(super) async fn remove(task: &Task, admin: &AdminClient, group: &str) {
    let client_id = task.client_id("consumer");
    let described = admin.describe_groups([group.to_owned()]).await;
    // A static member takes its old place by itself.
    let members: Vec<_> = (described.into_values().flatten().flat_map(|it| it.members))
        .filter(|it| it.client_id == client_id && it.instance_id.is_none())
        .map(|it| MemberToRemove::Member(it.id))
        .collect();
    // Of two such members, one belongs to a connector of the same name in another Connect cluster.
    // A worker that has lost the task must not remove its successor.
    if members.len() != 1 || (task.spec.is_current)().await != Ok(true) {
        return;
    }
    let reason = "the task has started again".to_owned();
    let call = RemoveGroupMembers { group: group.to_owned(), members, reason };
    for outcome in admin.remove_group_members(call).await.into_values() {
        match outcome {
            Ok(()) => tracing::info!(group, "removed the task's earlier consumer from its group"),
            Err(error) => {
                tracing::warn!(group, %error, "cannot remove the task's earlier consumer")
            }
        }
    }
}
