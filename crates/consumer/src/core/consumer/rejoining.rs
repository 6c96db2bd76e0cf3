//! Lets a classic member finish its rebalance after the application has ended the subscription.
//!
//! A cooperative member keeps reading between its JoinGroup and its SyncGroup, but cannot commit then. If it left at
//! once, its last commit would be lost.

use super::{Consumer, LeavingMember, SubscriptionType};
use crate::core::action::Call;
use crate::core::group::{Member, Step, Topics};
use headwater_client::Cluster;

/// A leaving member whose rebalance is still in progress.
#[derive(Debug)]
pub(super) struct Rejoining {
    pub member: Box<dyn Member>,
    /// The `member_serial` of its requests.
    pub serial: u64,
    topics: Topics,
    /// The serial number that is reserved for its leave request.
    pub leave_serial: u64,
}

impl Consumer {
    /// Sets the member aside if it has offsets to commit, but cannot commit now.
    pub(super) fn defer_leave(&mut self) {
        if self.ownership.owned().is_empty() || self.commits.is_idle() {
            return;
        }
        let SubscriptionType::Group { topics, member } = &mut self.subscription else { return };
        let Some(member) = member.take_if(|member| member.identity().is_none()) else { return };
        let (serial, topics) = (self.member_serial, topics.clone());
        self.member_serial += 2;
        self.leaving = Some(LeavingMember {
            identity: None,
            after: self.commits.barrier(),
            leave_request: None,
            joining: None,
            rejoining: Some(Rejoining { member, serial, topics, leave_serial: serial + 1 }),
        });
    }

    /// Drives that member until it can commit or has failed. Until then, returns the time at which to poll it again.
    pub(super) fn poll_rejoining(&mut self, now_ms: u64, cluster: &Cluster) -> Option<u64> {
        let leaving = self.leaving.as_mut()?;
        let Rejoining { member, serial, topics, leave_serial } = leaving.rejoining.as_mut()?;
        while member.identity().is_none() {
            if self.refresher.is_member_waiting() {
                return Some(u64::MAX);
            }
            match member.poll(now_ms, topics, cluster) {
                Step::Send(call) => self.calls.push_back(Call::Group { member: *serial, call }),
                Step::Refresh(wanted) => self.refresher.request_for_member(wanted),
                Step::Wait(until_ms) => return Some(until_ms),
                Step::Reconcile(_) | Step::PartitionsLost | Step::Unsupported | Step::Failed(_) => {
                    self.commits.fail_lost();
                    break;
                }
            }
        }
        leaving.identity = member.identity();
        if let Some(call) = member.leave() {
            self.leave_in_flight = Some(*leave_serial);
            leaving.leave_request = Some(Call::Group { member: *leave_serial, call });
        }
        leaving.rejoining = None;
        None
    }
}
