//! Deletes the group and the internal topics of a query that has ended. Any server may do it, also after a crash.

use crate::catalogue::{ENDED, Run};
use crate::limits::CLEANUP_INTERVAL;
use crate::refusal::Outcome;
use crate::shared::Shared;
use crate::topics;
use headwater_client::ErrorCode;
use headwater_client::admin::DeleteGroups;
use headwater_sql_plan::Change;
use std::sync::Arc;

/// Repeats each cleanup after a while, because a server that was just starting the query may have created a topic.
pub(crate) async fn clean_up(shared: Arc<Shared>) {
    loop {
        let before = shared.catalogue.now().ended.clone();
        tokio::time::sleep(CLEANUP_INTERVAL).await;
        for (application, run) in &before {
            if let Err(error) = finish(&shared, application, run).await {
                tracing::info!(application, %error, "the cleanup of a query must wait");
            }
        }
    }
}

/// It fails while a server still runs the query, because the broker deletes only an empty group.
pub(crate) async fn remove_ended(shared: &Shared, run: &Run) -> Outcome {
    let is_own = |name: &String| name.starts_with(&shared.config.own_name("query_"));
    if !is_own(&run.application) || !run.internal_topics.iter().all(is_own) {
        return Ok(());
    }
    let call = DeleteGroups { groups: vec![run.application.clone()] };
    let deleted = shared.admin.delete_groups(call).await;
    topics::succeeded(deleted.into_values(), ErrorCode::GroupIdNotFound)?;
    topics::delete(&shared.admin, &run.internal_topics).await
}

async fn finish(shared: &Shared, application: &str, run: &Run) -> Outcome {
    if !shared.catalogue.now().ended.contains_key(application) {
        return Ok(());
    }
    remove_ended(shared, run).await?;
    let mut turn = shared.catalogue.turn().await;
    turn.begin().await?;
    // If another server writes, the next round tries again.
    turn.commit(vec![Change { key: format!("{ENDED}{application}"), value: None }]).await.map(drop)
}
