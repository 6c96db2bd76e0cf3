//! Waits for a running task, and reads its records.

#![expect(clippy::unwrap_used, clippy::panic, reason = "only tests use it")]

use crate::{Data, Error, Json};
use headwater_formats::json::{JsonCodec, JsonOptions};
use std::time::Duration;

/// The longest wait of a test. It outlasts the stalls of a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(300);
/// The time between two looks at a condition.
pub const POLL: Duration = Duration::from_millis(20);

/// Polls a condition, and panics after [`PATIENCE`].
pub async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let wait = async {
        let mut pace = tokio::time::interval(POLL);
        while !is_true().await {
            pace.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("never true: {what}"));
}

/// Runs a task until `work` is done, and panics if the task ends before.
pub async fn during(task: impl Future<Output = Result<(), Error>>, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        outcome = task => panic!("the task ended: {outcome:?}"),
        () = work => {}
    }
}

/// The bytes of the JSON converter with `replace.null.with.default=false`.
pub fn encode(data: &Data, has_schema: bool) -> Vec<u8> {
    let Some(schema) = &data.schema else { return b"null".to_vec() };
    let mut options = JsonOptions::default();
    options.replace_null_with_default = false;
    let (codec, mut out) = (JsonCodec::new(schema, options), Vec::new());
    let encode = if has_schema { JsonCodec::encode_envelope } else { JsonCodec::encode };
    encode(&codec, &data.value, &mut out).unwrap();
    out
}

/// The tree of [`encode`].
pub fn json(data: &Data, has_schema: bool) -> Json {
    serde_json::from_slice(&encode(data, has_schema)).unwrap()
}
