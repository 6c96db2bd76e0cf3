//! Checks that an offset belongs to the history of the server that the task reads.
//!
//! The server itself rejects only some foreign resume tokens. A token from a quiet stream is a mere time. Another
//! replica set, or the same one after a restore, accepts it and then skips or waits. So the offset also names the
//! replica set and the last change, and the task compares the token with the age of the server's history.

use crate::event::{Event, Start, ordinal, timestamp, token_time};
use crate::reader::Plan;
use crate::stream::{Split, Watch};
use headwater_connector::{Error, Json};
use headwater_mongodb::server::{Fault, Server};
use mongodb::bson::{Document, Timestamp, doc};

/// The field of the offset. Its text is `1,SET,TIME,WALL,SCOPE`, and an unknown part is empty.
const FIELD: &str = "history";
const VERSION: &str = "1";
/// After an election, the time of a first token may be ahead of the new primary's clock.
const CLOCK_SKEW_MAX_S: u32 = 10;
/// By default a server creates a signing key either with its history, or at least 70 days before it uses the key.
const KEY_PROOF_MAX_S: u32 = 60 * 86_400;
/// The message in the first oplog entry of a replica set.
const FIRST_MESSAGE: &str = "initiating set";

const OTHER_SET: &str = "the stored offset is from another replica set, or from before a restore: connect \
    to the replica set that it is from";
const FUTURE: &str = "the stored offset is ahead of the server's cluster time, so it is from another \
    server or from before a restore: connect to the server that it is from";
const TOO_OLD: &str = "the server's oplog starts after the stored resume token, so changes are lost. The \
    server is new or restored: connect to a server that has the token";
const NO_CHANGE: &str = "the server's oplog lacks the last change that the connector has read, so the \
    server is another one or was restored. If you have only removed a shard, remove the field history \
    from the offset. Otherwise connect to the server that the offset is from";

#[derive(Debug, Default, PartialEq)]
pub(crate) struct History {
    /// The replica set's id, if the user may read it.
    set: Option<String>,
    last: Option<Change>,
}

/// The last insert, update or delete before the offset.
#[derive(Debug, PartialEq)]
struct Change {
    time: Timestamp,
    wall_ms: Option<i64>,
    /// The name of the stream's scope. A stream with another scope may not show the change.
    scope: String,
}

impl History {
    /// The offsets of Java's connectors and of version 0.1.1 have an empty history.
    pub fn parse(offset: &Json) -> Result<Self, Error> {
        let Some(field) = offset.get(FIELD).filter(|it| !it.is_null()) else {
            return Ok(Self::default());
        };
        let parts: Vec<_> = field.as_str().unwrap_or_default().splitn(5, ',').collect();
        let [VERSION, set, time, wall_ms, scope] = parts[..] else {
            return Err(Error::fatal(format!(
                "the offset's field {FIELD} is not valid, or is from a later version: remove the field"
            )));
        };
        let (wall_ms, scope) = (wall_ms.parse().ok(), scope.to_owned());
        Ok(Self {
            set: (!set.is_empty()).then(|| set.to_owned()),
            last: time.parse().ok().map(|time| Change { time: timestamp(time), wall_ms, scope }),
        })
    }

    pub fn store(&self, offset: &mut Json) {
        let set = self.set.as_deref().unwrap_or_default();
        let last = self.last.as_ref().map_or(",,".to_owned(), |Change { time, wall_ms, scope }| {
            let wall_ms = wall_ms.map(|it| it.to_string()).unwrap_or_default();
            format!("{},{wall_ms},{scope}", ordinal(*time))
        });
        if let Some(fields) = offset.as_object_mut() {
            fields.insert(FIELD.to_owned(), format!("{VERSION},{set},{last}").into());
        }
    }

    /// The task has handled this event.
    pub fn note(&mut self, watch: &Watch, event: &Event<'_>) {
        let is_change = matches!(event.operation, "insert" | "update" | "replace" | "delete");
        if let Some(time) = event.token.and_then(token_time).filter(|_| is_change) {
            let scope = self.last.take().map_or_else(|| watch.scope.name(), |it| it.scope);
            let wall_ms = event.wall_ms.filter(|_| !watch.has_user_stages);
            self.last = Some(Change { time, wall_ms, scope });
        }
    }

    /// Fails with [`Fault::Lost`] unless `start` may be from this server. Afterwards the history names this server.
    pub async fn check(
        &mut self,
        plan: &Plan,
        server: &Server,
        start: Option<&Start>,
    ) -> Result<(), Fault> {
        let set = set_id(server).await?;
        if self.set.as_ref().zip(set.as_ref()).is_some_and(|(stored, own)| stored != own) {
            return Err(Fault::Lost(OTHER_SET));
        }
        let is_same_set = set.is_some() && set == self.set;
        self.set = set.or(self.set.take());
        let time = match start {
            Some(Start::After(token)) => token_time(token),
            Some(Start::At(time)) => Some(*time),
            None => None,
        };
        // The config may name any time for the first start.
        let time = time.filter(|time| plan.first_time.is_none_or(|it| *time > it));
        self.last.take_if(|last| last.scope != plan.watch.scope.name());
        if let Some(time) = time {
            let age_s = age_s(&plan.watch, server, time).await?;
            // The set's id and the last change are better evidence.
            let is_unknown = !is_same_set && self.last.is_none();
            if is_unknown && starts_after(&plan.watch, server, time, age_s).await? {
                return Err(Fault::Lost(TOO_OLD));
            }
        }
        if let Some(Change { time, wall_ms, .. }) = self.last
            && has_change(&plan.watch, server, time, wall_ms).await? == Some(false)
        {
            return Err(Fault::Lost(NO_CHANGE));
        }
        Ok(())
    }
}

async fn set_id(server: &Server) -> Result<Option<String>, Fault> {
    let reply = if_allowed(server.command("admin", doc! {"replSetGetConfig": 1}).await)?;
    let id = |reply: Document| {
        let settings = reply.get_document("config").ok()?.get_document("settings").ok()?;
        Some(settings.get_object_id("replicaSetId").ok()?.to_hex())
    };
    Ok(reply.and_then(id))
}

/// Fails if the time lies in the server's future.
async fn age_s(watch: &Watch, server: &Server, time: Timestamp) -> Result<u32, Fault> {
    if server.is_sharded {
        // A router learns the time of the shards when it talks to them.
        watch.token(server, None).await?;
    }
    let now = server.time().await?;
    if time.time > now.time.saturating_add(CLOCK_SKEW_MAX_S) {
        return Err(Fault::Lost(FUTURE));
    }
    Ok(now.time.saturating_sub(time.time))
}

/// Whether the server's history starts after `time`, and the server would not say so.
///
/// It accepts any older token while its oplog still has the first entry of the replica set. Later it rejects them.
async fn starts_after(
    watch: &Watch,
    server: &Server,
    time: Timestamp,
    age_s: u32,
) -> Result<bool, Fault> {
    let first = doc! {"find": "oplog.rs", "limit": 1, "projection": {"ts": 1, "o.msg": 1}};
    if let Some(first) = if_allowed(server.find("local", first).await)?.and_then(|mut it| it.pop())
    {
        // Any other entry proves nothing. A hosted service may hide entries, and a new member has a short oplog.
        let message = first.get_document("o").and_then(|it| it.get_str("msg"));
        return Ok(message.is_ok_and(|it| it == FIRST_MESSAGE)
            && first.get_timestamp("ts").is_ok_and(|it| it > time));
    }
    // A key's id is the time of its creation. It is 0 on a server without logins.
    let reply = server.command("admin", doc! {"ping": 1}).await?;
    let signature = reply.get_document("$clusterTime").and_then(|it| it.get_document("signature"));
    let key = signature.and_then(|it| it.get_i64("keyId")).unwrap_or(0);
    if timestamp(key.cast_unsigned()).time <= time.time || age_s >= KEY_PROOF_MAX_S {
        return Ok(false);
    }
    // An old server may have a new key too, but its oplog has lost its start.
    let earliest = Timestamp { time: 1, increment: 1 };
    Ok(has_change(watch, server, earliest, None).await?.is_some())
}

/// Whether the oplog has a change with these times. It is `None` if the oplog does not reach back so far.
async fn has_change(
    watch: &Watch,
    server: &Server,
    time: Timestamp,
    wall_ms: Option<i64>,
) -> Result<Option<bool>, Fault> {
    let times = Watch {
        scope: watch.scope.clone(),
        options: Document::new(),
        pipeline: vec![doc! {"$project": {"wallTime": 1}}],
        has_user_stages: false,
        collation: None,
        split: Split::Never,
        wait: watch.wait,
    };
    let search = async {
        let mut cursor = times.open(server, Some(&Start::At(time)), 1, times.wait).await?;
        while let Some(reply) = cursor.next().await? {
            for document in reply.documents()? {
                let event = Event::parse(document)?;
                let is_same = event.wall_ms.zip(wall_ms).is_none_or(|(own, it)| own == it);
                if is_same && event.token.and_then(token_time) == Some(time) {
                    return Ok(true);
                }
            }
            if reply.token().and_then(token_time).is_some_and(|it| it > time) {
                break;
            }
        }
        Ok::<_, Fault>(false)
    };
    match search.await {
        Err(Fault::Lost(_)) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The user may lack the permission for a check, and a router or a hosted service may lack the command.
pub(crate) fn if_allowed<T>(outcome: Result<T, Fault>) -> Result<Option<T>, Fault> {
    match outcome {
        Err(Fault::Other(error)) if error.is_transient() => Err(error.into()),
        outcome => Ok(outcome.ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::json;

    #[test]
    fn a_history_is_stored_with_its_version() {
        for text in ["1,,,,", "1,0a,4294967298,,", "1,,7,1700000000000,shop.a,b"] {
            let (given, mut stored) = (json!({"history": text}), json!({}));
            History::parse(&given).unwrap().store(&mut stored);
            assert_eq!(stored, given);
        }
        assert_eq!(History::parse(&json!({"sec": 1})), Ok(History::default()));
        assert!(History::parse(&json!({"history": "2,,,,"})).is_err());
    }
}
