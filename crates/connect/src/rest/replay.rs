//! `POST /connectors/NAME/replay`, for the connector of a topic's table.

use super::answer::{Outcome, Refusal};
use super::{Api, lines};
use crate::iceberg::is_managed;
use crate::task::Requirement;
use axum::http::StatusCode;
use headwater_connector::Properties;
use headwater_http::internal::Permissions;
use headwater_operations::internal::iceberg::ReplayOptions;

/// A worker runs so many replays at once.
pub(super) const REPLAYS_MAX: usize = 2;

impl Api {
    pub(super) fn replay(&self, caller: &Permissions, config: Properties, body: &str) -> Outcome {
        let options = match body.trim() {
            "" => ReplayOptions::default(),
            body => serde_json::from_str(body).map_err(Refusal::invalid_options)?,
        };
        let topic = config.get("topics").filter(|_| is_managed(&config)).ok_or_else(|| {
            Refusal::invalid(
                "Only the connector of a topic's Iceberg table can replay dead letters",
            )
        })?;
        // The reasons in the report may quote values.
        Requirement::ReadTopic(topic.clone()).check(caller).map_err(Refusal::forbidden)?;
        if options.trust_dead_letters {
            // Such rows need not have been in the topic.
            Requirement::WriteTopic(topic.clone()).check(caller).map_err(Refusal::forbidden)?;
        }
        let permit = self.replays.clone().try_acquire_owned().map_err(|_| {
            let message =
                format!("This worker already runs {REPLAYS_MAX} replays. Try again later.");
            Refusal::Answer(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        let runtime = self.runtime.clone();
        Ok(lines::answer(permit, |progress| async move {
            runtime.replay(&config, options, &progress).await
        }))
    }
}
