//! Learns from the quorum's leader which nodes run. A fenced broker proves nothing, because its node may go on as a
//! controller.

use crate::layout::LOOK_EVERY;
use headwater_client::admin::{DescribeQuorum, QuorumDescription};
use headwater_client::{AdminClient, AdminError, Answers, Destination, Operation, Subject};
use headwater_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse,
};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// A member counts as down if the leader has not seen it caught up for so long.
pub const LAG_MAX_MS: i64 = 3_000;

/// The leader's times are coarse. Only a message so much later than the first look proves that a node outlived that look.
const LATER_MS: i64 = 1_000;

/// Looks under one leader after which a node without such a message counts as down.
const LOOKS_MAX: u32 = 10;

/// Leaders after which the watch ends. Undecided nodes then count as running, so that they keep their votes.
const LEADERS_MAX: usize = 4;

/// The time of a description, by the leader's clock.
pub fn now_ms(quorum: &QuorumDescription) -> Option<i64> {
    quorum.voters.iter().filter_map(|voter| voter.last_caught_up_ms).max()
}

/// Those of some nodes that run. One look is not enough, because a node that has just stopped still seems recent.
pub async fn running(
    admin: &AdminClient,
    mut open: BTreeSet<BrokerId>,
) -> Result<BTreeSet<BrokerId>, AdminError> {
    let (mut running, mut first_looks) = (BTreeSet::new(), BTreeMap::new());
    while !open.is_empty() && first_looks.len() < LEADERS_MAX {
        if !first_looks.is_empty() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let quorum = admin.describe_quorum().await?;
        // Each leader has its own clock.
        let (first_ms, looks) =
            first_looks.entry(quorum.leader_epoch).or_insert((now_ms(&quorum), 0));
        *looks += 1;
        open.retain(|&id| {
            let verdict = runs(&quorum, *first_ms, id);
            running.extend((verdict == Some(true)).then_some(id));
            verdict.is_none() && *looks < LOOKS_MAX
        });
    }
    running.extend(open);
    Ok(running)
}

/// `None` if this look does not tell.
fn runs(quorum: &QuorumDescription, first_ms: Option<i64>, id: BrokerId) -> Option<bool> {
    if id == quorum.leader {
        return Some(true);
    }
    let mut members = quorum.voters.iter().chain(&quorum.observers);
    let Some(member) = members.find(|one| one.id == id) else { return Some(false) };
    let heard_ms = member.last_fetch_ms?;
    if heard_ms - first_ms? >= LATER_MS {
        return Some(true);
    }
    (now_ms(quorum)? - heard_ms > LAG_MAX_MS).then_some(false)
}

/// The members with a controller listener. Apache Kafka names only its voters.
pub async fn controllers(admin: &AdminClient) -> Result<BTreeSet<BrokerId>, AdminError> {
    Ok(admin.run(ListControllers).await.remove(&()).transpose()?.unwrap_or_default())
}

struct ListControllers;

impl Operation for ListControllers {
    type Key = ();
    type Value = BTreeSet<BrokerId>;
    type Request = DescribeQuorumRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        Subject::Cluster
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::AnyBroker
    }

    fn request(&self, keys: &[()], version: i16) -> Result<Self::Request, &'static str> {
        DescribeQuorum.request(keys, version)
    }

    fn answered(
        &self,
        keys: &[()],
        response: DescribeQuorumResponse,
        version: i16,
    ) -> Answers<Self> {
        let ids: BTreeSet<_> = response.nodes.iter().map(|node| BrokerId(node.node_id)).collect();
        let answers = DescribeQuorum.answered(keys, response, version).into_iter();
        answers.map(|(key, answer)| (key, answer.map(|_| ids.clone()))).collect()
    }
}
