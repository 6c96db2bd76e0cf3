//! The consumer as a transactional producer names it.

/// A member of a group. A consumer tells it, and a transaction commits offsets in its name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// `group.id`
    pub group: String,
    /// The coordinator knows the member by this name.
    pub member_id: String,
    /// The member's epoch, or its group's generation.
    pub epoch: i32,
    /// `group.instance.id`
    pub instance_id: Option<String>,
}

impl GroupMember {
    /// A program that keeps its offsets in a group without being a member. No rebalance can fence it.
    pub fn outside(group: impl Into<String>) -> Self {
        Self { group: group.into(), member_id: String::new(), epoch: -1, instance_id: None }
    }
}
