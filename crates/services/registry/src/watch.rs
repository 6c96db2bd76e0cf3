//! Watches the registry's topic: whether it is a safe place for schemas, and whether it has lost records.
//!
//! After a loss this registry may have the last copy of some schemas, and clients still use their ids. So it keeps its
//! store, and tells the topic which ids are taken.

use crate::config::RegistryConfig;
use crate::election::Role;
use crate::mirror::MIRRORED;
use crate::shared::{Current, Shared};
use crate::store::Record;
use headwater_consumer::ConsumerError;
use headwater_state_topic::{Error as TopicError, Fencing, StateTopic};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The registry checks this often that nobody has given its topic a retention.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The pause between attempts to reserve ids in a topic that is missing or offline.
pub(crate) const RESERVE_PAUSE: Duration = Duration::from_secs(2);

type Failure = Box<dyn Error + Send + Sync>;

pub(crate) async fn watch_topic(shared: Arc<Shared>, config: RegistryConfig) {
    let mut roles = shared.role.subscribe();
    drop(roles.wait_for(|role| *role != Role::Leaderless(MIRRORED)).await);
    let mut losses = shared.loss.subscribe();
    tokio::select! {
        () = check_until_failed(&shared) => {}
        () = async { drop(losses.wait_for(Option::is_some).await) } => {}
    }
    if shared.loss.borrow().is_none() {
        return;
    }
    while let Err(error) = reserve_known_ids(&shared, &config).await {
        tracing::debug!(%error, "the registry cannot reserve its ids yet");
        sleep(RESERVE_PAUSE).await;
    }
    tracing::info!("the registry has reserved all ids that it knows in its topic");
}

/// Whether the topic lacks records that it had.
pub(crate) fn is_loss(error: &TopicError) -> bool {
    match error {
        TopicError::Deleted { .. } => true,
        TopicError::Read { cause, .. } => matches!(
            **cause,
            ConsumerError::OffsetOutOfRange { .. }
                | ConsumerError::Truncated { .. }
                | ConsumerError::TopicRecreated { .. }
        ),
        _ => false,
    }
}

async fn check_until_failed(shared: &Shared) {
    let report = |reason: Option<String>| {
        let before = std::mem::replace(&mut *shared.unsafe_topic.lock(), reason.clone());
        if reason.is_some() && reason != before {
            tracing::error!(reason, "the registry refuses changes");
        }
    };
    loop {
        let failure = timeout(CHECK_INTERVAL, shared.topic.failed()).await;
        if failure.is_ok() && crate::takeover::has_happened(shared).await {
            return;
        }
        match failure {
            Ok(error @ TopicError::Deleted { .. }) => return shared.report_loss(error),
            Ok(error) if is_loss(&error) => {
                tracing::warn!(%error, "the registry cannot follow its topic");
                return shared.report_rollback();
            }
            Ok(error) => return report(Some(error.to_string())),
            Err(_) => match shared.topic.check().await {
                Ok(()) => report(None),
                Err(error) if error.is_unsuitable() => report(Some(error.to_string())),
                Err(error) => tracing::debug!(%error, "the registry cannot check its topic"),
            },
        }
    }
}

/// It does not create a deleted topic, because an operator may be about to restore it.
async fn reserve_known_ids(shared: &Shared, config: &RegistryConfig) -> Result<(), Failure> {
    let spec = config.topic.clone().create(false);
    let topic = StateTopic::open(config.connect.clone(), spec, Current::default()).await?;
    let store = shared.store();
    let ids: Vec<_> = store.highest_ids().collect();
    reserve_ids(&topic, &ids).await
}

/// Keeps all registries from giving out the ids up to these, by context. It fences no leader.
pub(crate) async fn reserve_ids(
    topic: &StateTopic<Current>,
    ids: &[(&str, i32)],
) -> Result<(), Failure> {
    let missing = || {
        topic.read(|Current(store)| {
            let above = ids.iter().filter(|(context, id)| *id > store.highest_id(context));
            let records = above.map(|(context, id)| Record::HighestId((*context).to_owned(), *id));
            store.encode(&records.collect::<Vec<_>>())
        })
    };
    if !missing()?.is_empty() {
        // The writer catches up. A lower id must not replace a higher one.
        let mut writer = topic.writer(Fencing::none()).await?;
        let records = missing()?;
        writer.write(records).await?;
    }
    Ok(())
}
