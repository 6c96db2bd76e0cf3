//! Keeps a query from running while its creator may not read its sources or write its sink.
//!
//! A query without a stored creator runs with the server's permissions. Release 0.1.1 stored none.

use super::{Slot, Wanted};
use crate::access::SERVICE;
use crate::limits::PERMISSIONS_INTERVAL;
use crate::shared::Shared;
use headwater_http::{Operation, Permissions, Principal, Resource};
use headwater_sql_plan::{Query, QueryKind};
use tokio::time::sleep;

/// Waits until the query may run. Meanwhile its status has the reason.
pub(super) async fn permitted(shared: &Shared, slot: &Slot, wanted: &Wanted) {
    let Some(creator) = wanted.creator() else { return };
    shared.authorizer.catch_up(creator, None).await;
    loop {
        let denial = denial(shared, creator, &wanted.query).await;
        let is_new = slot.status.send_if_modified(|status| {
            std::mem::replace(&mut status.denial, denial.clone()) != denial
        });
        let Some(reason) = denial else { return };
        if is_new {
            let (query, log) =
                (&wanted.query.id, Permissions::unrestricted(SERVICE, creator.clone()));
            tracing::warn!(query, reason, "a query waits for its creator's permission");
            log.audit_denial("run a query", &format!("query {query}"), &reason);
        }
        sleep(PERMISSIONS_INTERVAL).await;
    }
}

/// Waits until the query may no longer run.
pub(super) async fn denied(shared: &Shared, wanted: &Wanted) {
    let Some(creator) = wanted.creator() else { return std::future::pending().await };
    while denial(shared, creator, &wanted.query).await.is_none() {
        sleep(PERMISSIONS_INTERVAL).await;
    }
}

/// The authorizer keeps the last ACLs for a while, so a short outage gives no denial.
async fn denial(shared: &Shared, creator: &Principal, query: &Query) -> Option<String> {
    let permissions = match shared.authorizer.permissions(creator).await {
        Ok(permissions) => permissions,
        Err(unchecked) => return Some(unchecked.to_string()),
    };
    let sink = Some(&query.sink).filter(|_| query.kind != QueryKind::SourceTable);
    let reads = query.sources.iter().map(|source| (Operation::Read, &source.topic));
    let mut needs = reads.chain(sink.map(|sink| (Operation::Write, &sink.topic)));
    let (operation, topic) =
        needs.find(|(operation, topic)| !permissions.allows(*operation, Resource::Topic(topic)))?;
    Some(format!(
        "the query's creator {creator} lacks the permission {operation} on the topic {topic}; \
         the query continues when you add that ACL"
    ))
}
