//! The limits on the rates of users, client ids and addresses.

use super::check_user;
use crate::api::changes::{outdated, until_shown};
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::admin::QuotaEntity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, Deserialize, TS)]
struct Quota {
    /// The names by `user`, `client-id` or `ip`. `None` stands for each one without a quota of its own.
    entity: BTreeMap<String, Option<String>>,
    /// In a change, `None` removes a limit.
    limits: BTreeMap<String, Option<f64>>,
}

#[derive(Deserialize, TS)]
struct QuotaChange {
    quota: Quota,
    /// The limits when the form was opened.
    was: BTreeMap<String, Option<f64>>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("quotas.list", list);
    calls.change("quotas.set", set);
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Vec<Quota>> {
    let all = session.admin.describe_quotas(&QuotaEntity::default()).await?;
    let quotas = all.into_iter().map(|(entity, limits)| Quota {
        entity: entity
            .parts()
            .map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)))
            .collect(),
        limits: limits.into_iter().map(|(name, value)| (name, Some(value))).collect(),
    });
    Ok(quotas.collect())
}

async fn set(session: Arc<Session>, QuotaChange { quota, was }: QuotaChange) -> Outcome<()> {
    let mut entity = QuotaEntity::default();
    for (kind, name) in &quota.entity {
        let name = name.as_deref();
        entity = match kind.as_str() {
            // A quota that is stored under a wrong name must stay removable.
            "user" if quota.limits.values().all(Option::is_none) => entity.user(name),
            "user" => name.map_or(Ok(()), check_user).map(|()| entity.user(name))?,
            "client-id" => entity.client_id(name),
            "ip" => entity.ip(name),
            _ => return Err(Failure::bad(format!("A quota cannot name {kind:?}"))),
        };
    }
    let limits: Vec<_> = quota.limits.iter().map(|(name, value)| (name.as_str(), *value)).collect();
    let look = || async {
        let all = session.admin.describe_quotas(&entity).await;
        all.map(|mut all| all.remove(&entity).unwrap_or_default())
    };
    let before = look().await?;
    for (name, value) in &quota.limits {
        let old = before.get(name).copied();
        if old != *value && old != was.get(name).copied().flatten() {
            return Err(outdated(name));
        }
    }
    session.admin.alter_quotas(&entity, &limits).await?;
    let is_new = |now: BTreeMap<String, f64>| {
        limits.iter().all(|(name, value)| now.get(*name) == value.as_ref())
    };
    until_shown(|| async { look().await.map(is_new) }).await;
    Ok(())
}
