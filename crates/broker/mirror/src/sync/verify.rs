//! Runs the comparisons that `headwater mirror verify` requests, and reports their progress.

use super::compare::{self, Progress, Scope};
use super::findings::Findings;
use super::{Pass, cluster_id};
use crate::config::{Config, connect, connect_locally};
use crate::shared::Shared;
use headwater_node::{MirrorVerification, VerificationProgress};
use headwater_protocol::extension::mirror::finding;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_local;

const REPORT_EVERY: Duration = Duration::from_millis(200);

/// Runs one comparison until it ends or its client has gone.
pub(crate) async fn verify(shared: Arc<Shared>, id: u64, request: MirrorVerification) {
    let progress = Rc::new(Progress::default());
    let report = |findings: Option<Findings>| {
        let (done, total) = (progress.done.get(), progress.total.get());
        let now = VerificationProgress { done, total, findings: findings.map(Findings::finish) };
        shared.node.mirror_state().verifications.report(id, now, shared.host.now())
    };
    let (own, own_progress) = (Arc::clone(&shared), Rc::clone(&progress));
    let mut work = spawn_local(async move { compare_clusters(&own, request, &own_progress).await });
    let outcome = loop {
        match tokio::time::timeout(REPORT_EVERY, &mut work).await {
            Ok(outcome) => break outcome.unwrap_or_else(|error| Err(error.to_string())),
            Err(_) if report(None) => {}
            Err(_) => return work.abort(),
        }
    };
    report(Some(outcome.unwrap_or_else(|cause| {
        let mut findings = Findings::default();
        findings.block(finding::NOT_COMPARED, "", format!("Nothing was compared: {cause}"));
        findings
    })));
}

async fn compare_clusters(
    shared: &Arc<Shared>,
    request: MirrorVerification,
    progress: &Progress,
) -> Result<Findings, String> {
    let MirrorVerification { mirror, topics, is_deep, wait_ms } = request;
    let mirror =
        shared.node.view().image.mirror(&mirror).cloned().ok_or("the mirror was deleted")?;
    let config = Config::parse(&mirror.settings)?;
    let (source, local) = (connect(shared, &mirror.settings)?, connect_locally(shared)?);
    let found =
        cluster_id(&source).await.map_err(|error| format!("the source cannot be read: {error}"))?;
    if found != mirror.source_cluster_id {
        return Err(format!("the source's address leads to another cluster, {found}"));
    }
    let pass = Pass { shared, mirror: &mirror, config: &config, source: &source, local: &local };
    let topics = (!topics.is_empty()).then(|| topics.into_iter().collect());
    let scope = Scope { topics, is_deep, allows_members: true, wait_ms };
    Ok(compare::run(&pass, &scope, progress).await)
}
