//! Describes the members of the quorum, as its leader sees them.

use crate::Error;
use headwater_client::AdminClient;
use headwater_client::admin::QuorumReplica;
use serde::Serialize;

/// The quorum.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The active controller.
    pub leader: i32,
    /// The epoch in which it leads.
    pub leader_epoch: i32,
    /// The end of the committed entries.
    pub high_watermark: i64,
    /// The voters, and then the observers.
    pub members: Vec<Member>,
}

/// A node that follows the metadata log.
#[derive(Clone, Debug, Serialize)]
pub struct Member {
    /// Its `node.id`.
    pub id: i32,
    /// `leader`, `voter` or `observer`.
    pub role: &'static str,
    /// The id of its metadata folder.
    pub directory_id: Option<String>,
    /// The end of its metadata log.
    pub log_end: Option<i64>,
    /// Committed entries that it lacks.
    pub lag: Option<i64>,
    /// How long ago the leader has heard it.
    pub silent_ms: Option<i64>,
}

/// Asks the quorum's leader.
///
/// # Errors
/// No active controller answers, or the cluster refuses.
pub async fn describe(admin: &AdminClient) -> Result<Report, Error> {
    let quorum = admin.describe_quorum().await?;
    // The leader's clock has made all times, and this machine's may differ.
    let now_ms =
        quorum.voters.iter().chain(&quorum.observers).filter_map(|one| one.last_fetch_ms).max();
    let member = |one: &QuorumReplica, role| {
        let log_end = (one.log_end >= 0).then_some(one.log_end);
        Member {
            id: one.id.0,
            role: if one.id == quorum.leader { "leader" } else { role },
            directory_id: (!one.directory.is_zero()).then(|| one.directory.to_string()),
            log_end,
            lag: log_end.map(|end| quorum.high_watermark.saturating_sub(end).max(0)),
            silent_ms: now_ms.zip(one.last_fetch_ms).map(|(now, heard)| now - heard),
        }
    };
    let voters = quorum.voters.iter().map(|one| member(one, "voter"));
    let observers = quorum.observers.iter().map(|one| member(one, "observer"));
    Ok(Report {
        leader: quorum.leader.0,
        leader_epoch: quorum.leader_epoch,
        high_watermark: quorum.high_watermark,
        members: voters.chain(observers).collect(),
    })
}
