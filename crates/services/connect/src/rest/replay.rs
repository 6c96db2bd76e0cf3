//! `POST /connectors/NAME/replay` and `verify-table`, for the connector of a topic's table.

use super::answer::{Outcome, Refusal};
use super::{Api, lines};
use crate::iceberg::is_managed;
use crate::task::Requirement;
use axum::http::StatusCode;
use headwater_connector::Properties;
use headwater_http::Permissions;
use headwater_operations::iceberg::gaps::VerifyOptions;
use headwater_operations::iceberg::{ReplayOptions, dead_letter_topic};
use tokio::sync::OwnedSemaphorePermit;

/// A worker runs so many replays and verifications of tables at once.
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
            Requirement::ReadTopic(dead_letter_topic(topic))
                .check(caller)
                .map_err(Refusal::forbidden)?;
        }
        let permit = self.permit()?;
        let runtime = self.runtime.clone();
        Ok(lines::answer(permit, |progress| async move {
            runtime.replay(&config, options, &progress).await
        }))
    }

    pub(super) fn verify_table(
        &self,
        caller: &Permissions,
        config: Properties,
        body: &str,
    ) -> Outcome {
        let options = match body.trim() {
            "" => VerifyOptions::default(),
            body => serde_json::from_str(body).map_err(Refusal::invalid_options)?,
        };
        let topic = config.get("topics").filter(|_| is_managed(&config));
        let topic = topic.ok_or_else(|| {
            Refusal::invalid("Only the connector of a topic's Iceberg table has a table to verify")
        })?;
        Requirement::ReadTopic(topic.clone()).check(caller).map_err(Refusal::forbidden)?;
        let runtime = self.runtime.clone();
        Ok(lines::answer(self.permit()?, |progress| async move {
            runtime.verify_table(&config, options, progress).await
        }))
    }

    fn permit(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        self.replays.clone().try_acquire_owned().map_err(|_| {
            let message =
                format!("This worker already runs {REPLAYS_MAX} replays or verifications of tables. Try again later.");
            Refusal::Answer(StatusCode::TOO_MANY_REQUESTS, message)
        })
    }
}
