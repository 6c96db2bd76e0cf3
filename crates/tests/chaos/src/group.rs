//! Judges a consumer group by what its members say: no committed offset is lost, no partition has two owners, and
//! every acknowledged record is read. The topic's book judges the values.

use super::clients::Client;
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// A member's report about one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// The group has assigned the partition to the member.
    Gets,
    Reads(i64),
    /// The member is about to commit this offset.
    Commits(i64),
    /// The coordinator has acknowledged that commit.
    Committed(i64),
    /// The coordinator names this as the committed offset; a negative one stands for none.
    Finds(i64),
}

#[derive(Debug, Default)]
pub struct Group {
    partitions: BTreeMap<i32, Partition>,
    /// Counts reports, because only their order matters.
    now: u64,
}

#[derive(Debug, Default)]
struct Partition {
    /// The offset behind the last acknowledged record.
    end: i64,
    read: BTreeSet<i64>,
    /// The highest offset whose commit was acknowledged.
    committed: i64,
    /// Commits without an answer. Such a commit may arrive late and replace a higher one.
    unanswered: Vec<i64>,
    owners: BTreeMap<Client, Owner>,
}

/// A member, since it last got the partition.
#[derive(Debug, Default)]
struct Owner {
    /// The member must neither read nor find an offset below this one.
    floor: i64,
    /// When its last commit began.
    began: u64,
    /// From the answer to its first commit to the beginning of its last acknowledged one. In this time the
    /// coordinator surely took it for a current member.
    accepted: Option<(u64, u64)>,
}

impl Group {
    /// A producer was told that its record has this offset.
    pub fn written(&mut self, partition: i32, offset: i64) {
        let partition = self.partitions.entry(partition).or_default();
        partition.end = partition.end.max(offset + 1);
    }

    /// # Errors
    ///
    /// The report shows a lost commit or a second owner.
    pub fn take(&mut self, member: Client, index: i32, report: Report) -> Result<()> {
        self.now += 1;
        let partition = self.partitions.entry(index).or_default();
        let owner = partition.owners.entry(member).or_default();
        match report {
            Report::Gets => *owner = Owner { floor: partition.committed, ..Owner::default() },
            Report::Reads(offset) | Report::Finds(offset) => {
                if offset < owner.floor && partition.unanswered.contains(&offset) {
                    (owner.floor, partition.committed) = (offset, offset);
                }
                ensure!(
                    offset.max(0) >= owner.floor,
                    "partition {index}: {member:?} {report:?}, but the group has committed {}",
                    owner.floor
                );
                if matches!(report, Report::Reads(_)) {
                    partition.read.insert(offset);
                }
            }
            Report::Commits(offset) => {
                owner.began = self.now;
                partition.unanswered.push(offset);
            }
            Report::Committed(offset) => {
                if let Some(at) = partition.unanswered.iter().position(|one| *one == offset) {
                    partition.unanswered.swap_remove(at);
                }
                partition.committed = partition.committed.max(offset);
                owner.floor = offset;
                let (from, to) = (owner.accepted.map_or(self.now, |(from, _)| from), owner.began);
                owner.accepted = Some((from, to));
                for (other, owner) in partition.owners.iter().filter(|(one, _)| **one != member) {
                    ensure!(
                        !owner.accepted.is_some_and(|(first, last)| first < to && from < last),
                        "partition {index}: {member:?} and {other:?} own it at the same time"
                    );
                }
            }
        }
        Ok(())
    }

    /// A partition in which the group has not committed all acknowledged records.
    pub fn behind(&self) -> Option<String> {
        let (index, one) = self.partitions.iter().find(|(_, one)| one.committed < one.end)?;
        Some(format!(
            "the group has committed {} of {} in partition {index}",
            one.committed, one.end
        ))
    }

    /// The partition and offset of a record that no member has read.
    pub fn unread(&self) -> Option<(i32, i64)> {
        self.partitions.iter().find_map(|(index, one)| {
            Some((*index, (0..one.end).find(|offset| !one.read.contains(offset))?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Report::{Commits, Committed, Finds, Gets, Reads};
    use super::*;

    const A: Client = Client::Librdkafka;
    const B: Client = Client::Headwater;

    /// Member A has committed 5, and then this follows.
    fn after_a_commit(script: &[(Client, Report)]) -> Result<Group> {
        let mut group = Group::default();
        let start = [(A, Gets), (A, Finds(-1)), (A, Commits(5)), (A, Committed(5))];
        for (member, report) in start.iter().chain(script) {
            group.take(*member, 0, *report)?;
        }
        Ok(group)
    }

    #[test]
    fn a_lost_commit_is_flagged() {
        assert!(after_a_commit(&[(A, Finds(5)), (B, Gets), (B, Reads(5))]).is_ok());
        assert!(after_a_commit(&[(A, Finds(4))]).is_err());
        assert!(after_a_commit(&[(A, Finds(-1))]).is_err());
        assert!(after_a_commit(&[(B, Gets), (B, Reads(4))]).is_err());
    }

    #[test]
    fn only_a_commit_without_an_answer_may_arrive_late() {
        let script =
            |found| [(A, Commits(7)), (A, Commits(9)), (A, Committed(9)), (A, Finds(found))];
        assert!(after_a_commit(&script(7)).is_ok());
        assert!(after_a_commit(&script(5)).is_err());
    }

    #[test]
    fn a_second_owner_is_flagged_but_a_late_answer_is_not() {
        let other = [(B, Gets), (B, Commits(8)), (B, Committed(8))];
        let (asks, hears) = ([(A, Commits(6))], [(A, Committed(6))]);
        assert!(after_a_commit(&[&asks[..], &other, &hears].concat()).is_ok());
        assert!(after_a_commit(&[&other[..], &asks, &hears].concat()).is_err());
        assert!(after_a_commit(&[&other[..], &[(A, Gets)], &asks, &hears].concat()).is_ok());
    }

    #[test]
    fn each_acknowledged_record_must_be_read_and_committed() {
        let mut group = Group::default();
        group.written(3, 2);
        for report in [Gets, Reads(0), Reads(2), Commits(3)] {
            group.take(A, 3, report).unwrap();
        }
        assert!(group.behind().is_some());
        group.take(A, 3, Committed(3)).unwrap();
        assert_eq!((group.behind(), group.unread()), (None, Some((3, 1))));
    }
}
