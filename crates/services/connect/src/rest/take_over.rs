//! `POST /connectors/NAME/take-over`, for the connector of a topic's table.

use super::answer::{Outcome, Refusal};
use super::{Api, lines};
use crate::iceberg::is_managed;
use axum::http::StatusCode;
use headwater_connector::Properties;
use headwater_operations::iceberg::TakeOverOptions;

/// A worker runs so many take-overs at once. They wait most of the time.
pub(super) const TAKE_OVERS_MAX: usize = 64;

impl Api {
    pub(super) fn take_over(&self, config: Properties, body: &str) -> Outcome {
        let options = match body.trim() {
            "" => TakeOverOptions::default(),
            body => serde_json::from_str(body).map_err(Refusal::invalid_options)?,
        };
        if !is_managed(&config) {
            let rule = "Only the connector of a topic's Iceberg table can take a table over";
            return Err(Refusal::invalid(rule));
        }
        let permit = self.take_overs.clone().try_acquire_owned().map_err(|_| {
            let message =
                format!("This worker already runs {TAKE_OVERS_MAX} take-overs. Try again later.");
            Refusal::Answer(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        let runtime = self.runtime.clone();
        Ok(lines::answer(permit, |progress| async move {
            runtime.take_over(&config, options, progress).await
        }))
    }
}
