//! Tracks the partitions assigned to each group's members, and detects two owners of one partition.

use crate::agenda::Micros;
use headwater_history::Key;
use std::collections::BTreeMap;

/// The partitions that the members of each group believe they own.
///
/// Responses may be delayed, so a member's assignment may be stale for a while. A conflict is therefore reported only
/// if a response confirms one member as a partition's owner, while another member definitely owned it from that request
/// until that response.
#[derive(Debug, Default)]
pub struct Claims {
    /// For each group and partition, the members that believe they own it, and since when.
    owners: BTreeMap<String, BTreeMap<Key, BTreeMap<String, Micros>>>,
    /// The time until which each member is sure to stay in its group, even without further requests.
    members: BTreeMap<(String, String), Micros>,
}

/// A coordinator's response that treats a member as the owner of a partition.
#[derive(Clone, Copy, Debug)]
pub struct ConfirmedOwnership<'a> {
    /// The group id.
    pub group: &'a str,
    /// The partition.
    pub key: Key,
    /// The member id.
    pub member: &'a str,
    /// When the request was sent.
    pub asked_at: Micros,
    /// When the response arrived.
    pub now: Micros,
}

impl Claims {
    /// Records that the coordinator confirmed a membership, which lasts at least until `until`.
    pub fn is_member_until(&mut self, group: &str, member: &str, until: Micros) {
        self.members.insert((group.to_owned(), member.to_owned()), until);
    }

    /// Records that a partition was assigned to a member.
    pub fn take(&mut self, ownership: &ConfirmedOwnership<'_>) {
        let owned = self.owners.entry(ownership.group.to_owned()).or_default();
        owned.entry(ownership.key).or_default().insert(ownership.member.to_owned(), ownership.now);
    }

    /// Records that a member gave up a partition.
    pub fn release(&mut self, group: &str, key: Key, member: &str) {
        let owned = self.owners.get_mut(group).and_then(|owned| owned.get_mut(&key));
        if let Some(owners) = owned {
            owners.remove(member);
        }
    }

    /// Checks whether two members owned the partition at once. Returns a description if another member owned it
    /// throughout the request that confirmed `ownership`, without releasing it or timing out.
    pub fn contradicts(&self, ownership: &ConfirmedOwnership<'_>) -> Option<String> {
        let owners = self.owners.get(ownership.group)?.get(&ownership.key)?;
        let surely = |(other, since): &(&String, &Micros)| {
            let until = self.members.get(&(ownership.group.to_owned(), (*other).clone()));
            *other != ownership.member
                && **since < ownership.asked_at
                && until.is_some_and(|until| *until > ownership.now)
        };
        let (other, _) = owners.iter().find(surely)?;
        Some(format!(
            "{} {}: {other} has it, not {}",
            ownership.group, ownership.key, ownership.member
        ))
    }

    /// Finds a group in which one of the partitions in `keys` has no owner, and returns both. Groups that never had
    /// members are ignored.
    pub fn unread(&self, keys: &[Key]) -> Option<(&str, Key)> {
        self.owners.iter().find_map(|(group, owned)| {
            let is_read = |key: &Key| owned.get(key).is_some_and(|owners| !owners.is_empty());
            let key = keys.iter().find(|key| !is_read(key))?;
            Some((group.as_str(), *key))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirmed(member: &str, sent_at: Micros, now: Micros) -> ConfirmedOwnership<'_> {
        ConfirmedOwnership { group: "g", key: Key(1), member, asked_at: sent_at, now }
    }

    #[test]
    fn a_partition_may_be_reassigned_after_its_owner_gave_it_up_or_timed_out() {
        let mut claims = Claims::default();
        claims.take(&confirmed("a", 5, 10));
        claims.is_member_until("g", "a", 100);
        assert!(claims.contradicts(&confirmed("b", 20, 99)).is_some());
        assert_eq!(claims.contradicts(&confirmed("b", 20, 100)), None, "a was silent");
        assert_eq!(
            claims.contradicts(&confirmed("b", 10, 99)),
            None,
            "it may have been before a's time"
        );
        assert_eq!(claims.contradicts(&confirmed("a", 20, 99)), None);
        assert_eq!(claims.unread(&[Key(1), Key(2)]), Some(("g", Key(2))));
        claims.release("g", Key(1), "a");
        assert_eq!(claims.contradicts(&confirmed("b", 20, 99)), None);
        assert_eq!(claims.unread(&[Key(1)]), Some(("g", Key(1))));
    }
}
