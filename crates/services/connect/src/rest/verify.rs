//! `POST /connectors/NAME/verify`. The answer is a stream of JSON lines: the progress, and then the report or an error.

use super::answer::{Outcome, Refusal};
use super::{Api, limited, lines};
use crate::task::VerifyOptions;
use axum::http::StatusCode;
use headwater_connector::Properties;
use headwater_http::Permissions;
use serde::Deserialize;
use std::time::Duration;

/// A worker runs so many verifications at once. Each scans a database, and needs about 40 MB.
pub(super) const VERIFICATIONS_MAX: usize = 2;
const DEFAULT_WAIT_MS: u64 = 300_000;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with tables and wait_ms")]
struct Request {
    tables: Vec<String>,
    wait_ms: Option<u64>,
}

impl Api {
    pub(super) fn verify(
        &self,
        caller: &Permissions,
        name: &str,
        config: Properties,
        body: &str,
    ) -> Outcome {
        let Request { tables, wait_ms } = match body.trim() {
            "" => Request::default(),
            body => serde_json::from_str(body).map_err(Refusal::invalid_options)?,
        };
        let wait = Duration::from_millis(wait_ms.unwrap_or(DEFAULT_WAIT_MS));
        let permit = self.verifications.clone().try_acquire_owned().map_err(|_| {
            let message = format!(
                "This worker already runs {VERIFICATIONS_MAX} verifications. Try again later."
            );
            Refusal::Answer(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        let (runtime, name, caller) = (self.runtime.clone(), name.to_owned(), limited(caller));
        let options = VerifyOptions { tables, wait, caller };
        Ok(lines::answer(permit, |progress| async move {
            runtime.verify(&name, config, &options, &progress).await
        }))
    }
}
