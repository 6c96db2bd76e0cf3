//! Removes the members of dead copies from the group before their sessions time out, and aborts their transactions.
//!
//! After a mistake the brokers fence the copy, and it joins again. Without transactions its last results still arrive,
//! as they do after a session timeout.

use super::classic::claim_in;
use crate::net::StreamsError;
use crate::net::application::{Application, Link};
use headwater_client::protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_client::protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use headwater_client::protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use headwater_client::{Address, Client, Destination, ErrorCode, Str};
use headwater_consumer::internal::calls::streams_heartbeat;
use headwater_consumer::internal::membership::calls::coordinate;
use headwater_consumer::internal::membership::core::Call;
use headwater_producer::{ProducerConfig, TransactionalConfig, TransactionalProducer};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Members learn of new tasks from their heartbeats, so they send these more often for so long.
const HURRY_MS: u64 = 5_000;

/// It does not hold the application, because that keeps the state directory locked.
pub(in crate::net) struct Eviction {
    group: String,
    client: Client,
    links: Vec<Arc<Link>>,
    /// `None` without transactions.
    producer: Option<(ProducerConfig, Duration)>,
}

struct Described {
    /// `PROCESS-THREAD`: the member's id in a streams group, and the end of its transactional id.
    worker: Str,
    classic_id: Option<Str>,
    endpoint: Option<String>,
}

impl Eviction {
    pub fn new(Application { id, client, links, settings, .. }: &Application) -> Self {
        let producer = || (settings.producer.clone(), settings.transaction_timeout);
        Self {
            group: id.clone(),
            client: client.with_own_connections(),
            links: links.clone(),
            producer: settings.exactly_once.then(producer),
        }
    }

    pub async fn run(&self, endpoints: &[String]) -> Result<(), StreamsError> {
        let members = self.members().await;
        let mut dead =
            members.ok_or_else(|| StreamsError::system("the coordinator lists no members"))?;
        dead.retain(|member| member.endpoint.as_ref().is_some_and(|it| endpoints.contains(it)));
        for member in &dead {
            self.remove(member).await?;
        }
        for link in &self.links {
            link.hurry_until_ms.store(self.client.now_ms() + HURRY_MS, Ordering::Relaxed);
            link.member.notify_one();
        }
        // An open transaction would block the next owner of its tasks until it times out.
        let Some((producer, timeout)) = &self.producer else { return Ok(()) };
        for Described { worker, .. } in &dead {
            let id = format!("{}-{worker}", self.group);
            let config = TransactionalConfig::new(producer.clone(), id).timeout(*timeout);
            TransactionalProducer::on(self.client.clone(), config).await?;
        }
        Ok(())
    }

    /// Whether the coordinator lists a member with this endpoint.
    pub async fn has_member(&self, endpoint: &str) -> bool {
        self.members().await.iter().flatten().any(|it| it.endpoint.as_deref() == Some(endpoint))
    }

    async fn members(&self) -> Option<Vec<Described>> {
        match self.streams_members().await {
            None => self.classic_members().await,
            members => members,
        }
    }

    async fn streams_members(&self) -> Option<Vec<Described>> {
        let group_ids = vec![self.group.as_str().into()];
        let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
        let group = self.client.call(&self.coordinator(), &request).await.ok()?.groups.pop()?;
        let members = group.members.into_iter().map(|member| Described {
            worker: member.member_id,
            classic_id: None,
            endpoint: member.user_endpoint.map(|it| address(&it.host, it.port)),
        });
        (group.error_code == 0).then(|| members.collect())
    }

    /// `None` during a rebalance, because the coordinator then omits the members' metadata.
    async fn classic_members(&self) -> Option<Vec<Described>> {
        let groups = vec![self.group.as_str().into()];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let group = self.client.call(&self.coordinator(), &request).await.ok()?.groups.pop()?;
        let members = Some(group.members).filter(|it| !it.is_empty())?.into_iter().map(|member| {
            let claim = claim_in(member.member_metadata)?;
            let endpoint = claim.user_endpoint.map(|it| address(&it.host, it.port));
            Some(Described {
                worker: claim.member_id,
                classic_id: Some(member.member_id),
                endpoint,
            })
        });
        members.collect()
    }

    async fn remove(&self, member: &Described) -> Result<(), StreamsError> {
        let group = Str::from(self.group.as_str());
        let answer = match member.classic_id.clone() {
            Some(member_id) => {
                let call = Call::Leave { group, member_id };
                coordinate(&self.client, &self.group, call).await.map(|it| it.code())
            }
            None => {
                let request = StreamsGroupHeartbeatRequest {
                    group_id: group,
                    member_id: member.worker.clone(),
                    member_epoch: -1,
                    ..Default::default()
                };
                streams_heartbeat(&self.client, &request).await.map(|it| it.error_code)
            }
        };
        let code = answer.map_err(StreamsError::system)?;
        match ErrorCode::from_code(code) {
            // Another copy may have been faster.
            Some(ErrorCode::None | ErrorCode::UnknownMemberId) => Ok(()),
            _ => Err(StreamsError::system(format!("the coordinator answers with error {code}"))),
        }
    }

    fn coordinator(&self) -> Destination {
        Destination::Coordinator { group: self.group.clone() }
    }
}

/// An endpoint as `HOST:PORT`.
pub(in crate::net) fn address(host: &str, port: u16) -> String {
    Address { host: host.to_owned(), port }.to_string()
}
