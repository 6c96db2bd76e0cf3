//! Finds the document of an update that the server's own lookup has missed.
//!
//! A sharded cluster looks a document up by the shard key that it had before the update. So it finds nothing once the
//! shard key has changed, although the document exists.

use crate::elements::each_field;
use crate::event::Event;
use crate::stream::Watch;
use headwater_connector::{Json, Progress};
use headwater_mongodb::server::{Fault, Server, malformed};
use mongodb::bson::raw::CString;
use mongodb::bson::{Bson, RawBsonRef, RawDocumentBuf, doc};

const STATUS: &str = "updates_without_document";

pub(crate) struct Lookups<'a> {
    progress: &'a Progress,
    missed: u64,
}

impl<'a> Lookups<'a> {
    pub fn new(progress: &'a Progress) -> Self {
        progress.set(STATUS, Json::Null);
        Self { progress, missed: 0 }
    }

    /// Returns the event with its document, if it lacks one that exists. Counts the updates that remain without one.
    pub async fn complete(
        &mut self,
        watch: &Watch,
        server: &Server,
        event: &Event<'_>,
    ) -> Result<Option<RawDocumentBuf>, Fault> {
        if event.operation != "update" || event.after != Some(None) {
            return Ok(None);
        }
        // This lookup would bypass a user's stages, which may hide fields.
        let looks_up = watch.options.get_str("fullDocument").ok() == Some("updateLookup");
        let has_shard_key = event.key.is_some_and(|key| key.iter().count() > 1);
        if looks_up
            && has_shard_key
            && !watch.has_user_stages
            && let Some(found) = Box::pin(find(server, event)).await?
        {
            let mut whole = RawDocumentBuf::new();
            each_field(event.whole, |name, value| {
                let value =
                    if name == "fullDocument" { RawBsonRef::Document(&found) } else { value };
                whole.append(CString::try_from(name).map_err(malformed)?, value);
                Ok(())
            })?;
            return Ok(Some(whole));
        }
        self.missed += 1;
        self.progress.set(STATUS, self.missed);
        if self.missed.is_power_of_two() {
            tracing::warn!(
                collection = event.name().full(),
                count = self.missed,
                "an update lacks its document, which has since been deleted, has another shard key or \
                 has no post-image; with post-images each update has its document"
            );
        }
        Ok(None)
    }
}

/// Two shards may each have a document with this `_id`. Neither is returned then.
async fn find(server: &Server, event: &Event<'_>) -> Result<Option<RawDocumentBuf>, Fault> {
    let id = event.key.and_then(|key| Bson::try_from(key.get("_id").ok()??).ok());
    let Some((id, time)) = id.zip(event.time) else { return Ok(None) };
    let command = doc! {
        "find": event.collection, "filter": {"_id": {"$eq": id}}, "limit": 2,
        "readConcern": {"level": "majority", "afterClusterTime": time},
    };
    let mut found = server.find(event.database, command).await?;
    Ok(found.pop().filter(|_| found.is_empty()))
}
