//! Keeps new ids away from those that the source of a mirror may have assigned before a failover.
//!
//! The leader asks before each registration, so it does not matter whether a registry ran during the failover.

use crate::error::{Code, Refusal};
use crate::mirror::MIRRORED;
use crate::store::Store;
use bytes::Bytes;
use headwater_client::admin::MirrorOrigin;
use headwater_client::internal::schema_ids::{HISTORY_KEY, RESERVATION_KEY, reservation};
use headwater_client::{AdminClient, Disposition, environment};

/// The stopped mirror that has copied the topic, if there is one.
pub(crate) async fn origin(
    admin: &AdminClient,
    topic: &str,
) -> Result<Option<MirrorOrigin>, Refusal> {
    match admin.mirror_origins(&[topic.to_owned()]).await.map(|mut all| all.remove(topic)) {
        // This broker may not know of the stop yet, while the topic's leader takes writes.
        Ok(Some(origin)) if origin.is_read_only => {
            Err(Code::UnknownLeader
                .because(format_args!("No registry can make changes: {MIRRORED}.")))
        }
        Ok(origin) => Ok(origin),
        Err(error) if error.disposition() == Disposition::Fatal => Ok(None),
        Err(error) => Err(Code::Timeout.because(error)),
    }
}

/// The records that the topic lacks after this stop. The history comes last, so a partial write is repeated.
pub(crate) fn records(store: &Store, origin: &MirrorOrigin) -> Vec<(Bytes, Option<Bytes>)> {
    let (mut history, mut records) = (store.history, Vec::new());
    let Some(failovers) = history.handle_stop(origin) else { return records };
    if failovers > 0 {
        let highest_id = store.highest_ids().map(|(_, id)| id).fold(0, i32::max);
        let last_id = history.reserve(highest_id, failovers, environment::wall_time());
        tracing::info!(last_id, "the registry reserves the ids that the source may have assigned");
        records.push((RESERVATION_KEY.into(), Some(reservation(last_id).into())));
    }
    records.push((HISTORY_KEY.into(), Some(history.value().into())));
    records
}
