//! Finds the stored ACLs, quotas, users, configs and patterns that take no effect. The brokers decide, with the rules by
//! which they refuse new ones.

use super::checks;
use super::findings::Finding;
use crate::layout::{Layout, PROBE_TIMEOUT};
use futures_util::future::join_all;
use headwater_client::{AdminClient, Destination};
use headwater_protocol::extension::entries::IneffectiveEntry;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_types::BrokerId;
use std::collections::BTreeSet;
use tokio::time::timeout;

/// Each broker lists the cluster's entries and its own. Other findings name a broker that does not answer.
pub async fn finding(admin: &AdminClient, layout: &Layout) -> Finding {
    let asked: Vec<_> = layout.active().map(|broker| ask(admin, broker)).collect();
    judge(join_all(asked).await.into_iter().flatten().collect())
}

async fn ask(admin: &AdminClient, broker: BrokerId) -> Vec<IneffectiveEntry> {
    let mut request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    IneffectiveEntry::request(&mut request.unknown_tagged_fields);
    let destination = Destination::Broker(broker);
    match timeout(PROBE_TIMEOUT, admin.client().call(&destination, &request)).await {
        Ok(Ok(response)) => IneffectiveEntry::find_all(&response.unknown_tagged_fields),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

fn judge(entries: BTreeSet<IneffectiveEntry>) -> Finding {
    let subjects = entries.iter().map(with_repair).collect();
    let mut finding = checks::INEFFECTIVE_ENTRIES.finding(subjects);
    if entries.iter().any(|entry| !entry.repair.is_empty()) {
        finding.remedy = String::from(
            "add what each entry was meant to say, because a resource without ACLs may be open to all. Then run the command beside it",
        );
    }
    finding
}

/// A list may be cut, and no command must appear without its reason.
fn with_repair(entry: &IneffectiveEntry) -> String {
    if entry.repair.is_empty() {
        return entry.subject.clone();
    }
    format!("{} (repair: `{}`)", entry.subject, entry.repair)
}
