//! The Iceberg table of a topic, as the brokers know it. The page asks Connect for the rows and the errors.

use super::{SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Named};
use crate::failure::Outcome;
use crate::session::Session;
use headwater_client::acl::Operation::{Describe, DescribeConfigs};
use headwater_http::Resource;
use headwater_operations::{Error, iceberg};
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct TopicTable {
    mode: String,
    target_lag_ms: u64,
    connector: String,
    dead_letter_topic: String,
    is_served: Option<bool>,
    lag: Option<i64>,
    delay_ms: Option<u64>,
    dead_letters: Option<i64>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("topics.table", table);
}

async fn table(session: Arc<Session>, Named { name }: Named) -> Outcome<Option<TopicTable>> {
    session.need(DescribeConfigs, Resource::Topic(&name)).await?;
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let asked = async {
        let topics = [name.clone()];
        let found = iceberg::settings(&admin, &topics).await.remove(&name);
        let Some(settings) = found.transpose()?.flatten() else { return Ok(None) };
        let (listed, mut errors) = (admin.list_topics().await?, Vec::new());
        let mut all = iceberg::progress(&admin, &listed, &topics, &mut errors).await;
        Ok::<_, Error>(Some((settings, all.remove(&name).unwrap_or_default())))
    };
    let Some((settings, progress)) = within(SURVEY_TIME_MAX, "broker", asked).await? else {
        return Ok(None);
    };
    let dead_letter_topic = iceberg::dead_letter_topic(&name);
    let sees_dead_letters = permissions.allows(Describe, Resource::Topic(&dead_letter_topic));
    Ok(Some(TopicTable {
        mode: settings.mode,
        target_lag_ms: settings.target_lag_ms,
        connector: iceberg::connector_name(&name),
        dead_letter_topic,
        is_served: progress.is_served,
        lag: progress.lag,
        delay_ms: progress.delay_ms,
        dead_letters: progress.dead_letters.filter(|_| sees_dead_letters),
    }))
}
