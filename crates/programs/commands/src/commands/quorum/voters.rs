//! `headwater quorum add` and `remove`. Both can be repeated, because the answer of the first attempt may be lost.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{joined, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::{AddRaftVoter, QuorumReplica, RemoveRaftVoter, VoterEndpoint};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::io::{self, Write};

/// The fewest voters that go on without one of them.
const TOLERANT_VOTERS_MIN: usize = 3;

/// Adds a voter.
#[derive(Debug, Args)]
pub struct Add {
    /// The controller's node.id
    node: i32,

    /// The controller's listener; only Apache Kafka needs it
    #[arg(long, value_name = "NAME://HOST:PORT", value_parser = parse_endpoint)]
    endpoint: Vec<VoterEndpoint>,
}

/// Removes a voter.
#[derive(Debug, Args)]
pub struct Remove {
    /// The voter's node.id
    node: i32,
}

#[derive(Debug, Serialize)]
struct Report {
    voters: Vec<i32>,
}

impl Add {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let QuorumReplica { id, directory, .. } = member(admin, self.node).await?;
        match admin.add_raft_voter(AddRaftVoter { id, directory, endpoints: self.endpoint }).await {
            Err(error) if error.error_code() != Some(ErrorCode::DuplicateVoter) => {
                Err(error.into())
            }
            _ => print_voters(admin, format).await,
        }
    }
}

impl Remove {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let QuorumReplica { id, directory, .. } = member(admin, self.node).await?;
        if let Err(error) = admin.remove_raft_voter(RemoveRaftVoter { id, directory }).await {
            // The code also comes if another folder of the node has become the voter meanwhile.
            let is_removed = error.error_code() == Some(ErrorCode::VoterNotFound)
                && admin.describe_quorum().await?.voters.iter().all(|voter| voter.id != id);
            if !is_removed {
                return Err(error.into());
            }
        }
        if admin.describe_quorum().await?.voters.len() < TOLERANT_VOTERS_MIN {
            // The voter is removed even if nobody reads this.
            let _ = writeln!(
                io::stderr(),
                "headwater: the quorum now stops when one voter is down; `headwater quorum add {id}` undoes the removal"
            );
        }
        print_voters(admin, format).await
    }
}

async fn member(admin: &AdminClient, node: i32) -> Result<QuorumReplica, Failures> {
    let quorum = admin.describe_quorum().await?;
    let found = quorum.voters.into_iter().chain(quorum.observers).find(|one| one.id.0 == node);
    let remedy =
        "`headwater quorum describe` lists the members; a new node becomes one when it starts";
    found.ok_or_else(|| {
        Failure::failed(format!("node {node} is no member of the quorum"))
            .with_remedy(remedy)
            .into()
    })
}

async fn print_voters(admin: &AdminClient, format: Format) -> Result<(), Failures> {
    let voters = admin.describe_quorum().await?.voters.iter().map(|voter| voter.id.0).collect();
    print(format, &Report { voters }, |report, out| {
        writeln!(out, "voters  {}", joined(&report.voters))
    })
}

fn parse_endpoint(text: &str) -> Result<VoterEndpoint, &'static str> {
    let parse = || {
        let (name, address) = text.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']).to_owned();
        Some(VoterEndpoint { name: name.to_owned(), host, port: port.parse().ok()? })
    };
    parse().ok_or("expected NAME://HOST:PORT, e.g. CONTROLLER://kafka-4:9093")
}
