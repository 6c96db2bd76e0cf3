//! How far a connector has come: the facts in the status of its tasks, and its stored offsets.

use super::secrets::{masked, scrubbed};
use super::{Info, ask, path};
use crate::calls::{Calls, Named};
use crate::failure::Outcome;
use crate::services::Kind;
use crate::session::Session;
use headwater_client::acl::Operation;
use headwater_settings::Secrets;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

/// Only Headwater's worker tells these. Its tasks retry transient errors, and keep the state `RUNNING`.
#[derive(Default, Serialize, TS)]
pub(super) struct TaskDetails {
    pub restarting: bool,
    last_error: Option<String>,
    last_error_time_ms: Option<u64>,
    /// All others, such as `records`, `lag`, `snapshot` and `slot_bytes`.
    #[ts(type = "Record<string, unknown>")]
    facts: BTreeMap<String, Value>,
}

#[derive(Serialize, TS)]
struct ConnectorOffset {
    /// Both are JSON as text, because JavaScript would round their numbers.
    partition: String,
    offset: String,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("connectors.offsets", offsets);
}

impl<'de> Deserialize<'de> for TaskDetails {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TaskDetails, D::Error> {
        let mut facts = BTreeMap::<String, Value>::deserialize(deserializer)?;
        let mut take = |name: &str| facts.remove(name).unwrap_or_default();
        let restarting = take("restarting") == Value::Bool(true);
        let last_error = take("last_error").as_str().map(str::to_owned);
        let last_error_time_ms = take("last_error_time_ms").as_u64();
        Ok(TaskDetails { restarting, last_error, last_error_time_ms, facts })
    }
}

impl TaskDetails {
    pub fn scrub(&mut self, secrets: &Secrets) {
        self.last_error = self.last_error.as_ref().map(|text| secrets.hide(text));
        self.facts.values_mut().for_each(|fact| scrub(secrets, fact));
    }
}

/// The parser of JSON bounds the depth.
fn scrub(secrets: &Secrets, value: &mut Value) {
    match value {
        Value::String(text) => *text = secrets.hide(text),
        Value::Array(items) => items.iter_mut().for_each(|it| scrub(secrets, it)),
        Value::Object(fields) => fields.values_mut().for_each(|it| scrub(secrets, it)),
        _ => {}
    }
}

async fn offsets(session: Arc<Session>, Named { name }: Named) -> Outcome<Vec<ConnectorOffset>> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Entry {
        partition: Value,
        offset: Value,
    }
    #[derive(Deserialize)]
    struct Answer {
        offsets: Vec<Entry>,
    }
    let (connect, path) =
        (session.service(Kind::Connect, Operation::Describe).await?, path(&name)?);
    let config = ask::<Info>(connect, "GET", &path, None).await?.settings();
    // A source's partition may hold its URL, with the password.
    let secrets = masked(connect, &config).await.secrets;
    let answer = ask::<Answer>(connect, "GET", &format!("{path}/offsets"), None).await;
    let text = |mut value: Value| {
        scrub(&secrets, &mut value);
        value.to_string()
    };
    let offsets = answer.map_err(|failure| scrubbed(&secrets, failure))?.offsets.into_iter();
    Ok(offsets
        .map(|it| ConnectorOffset { partition: text(it.partition), offset: text(it.offset) })
        .collect())
}
