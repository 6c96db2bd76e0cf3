//! Protects a state topic from deletion, because nothing can rebuild its records.
//!
//! Headwater's brokers protect the services' usual names by themselves. A topic with another name gets the config
//! `deletion.protection`, unless it has a value of its own. No failure here stops a service.

use crate::admin::Admin;
use crate::limits::PROTECT_EVERY;
use crate::{Connect, TopicSpec};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigSource,
};
use headwater_client::{AdminClient, AdminError, ErrorCode};
use headwater_types::topics::{DELETION_PROTECTION, PROTECTION_LEVEL, is_service_state};
use std::sync::Arc;

/// Whether the topic depends on the config, and the service's settings leave the config open.
fn is_wanted(spec: &TopicSpec) -> bool {
    !is_service_state(&spec.name) && !spec.configs.contains_key(DELETION_PROTECTION)
}

/// Whether to create the topic with the config.
pub(crate) async fn applies(admin: &Admin) -> bool {
    is_wanted(&admin.spec) && has_level(&admin.admin()).await
}

/// Apache Kafka lacks the config. Below its level, the config would raise `headwater.version` and so rule out a downgrade.
async fn has_level(admin: &AdminClient) -> bool {
    admin.broker_versions().await.is_ok_and(|versions| {
        let mut features = versions.finalized_features().0.iter();
        features.any(|it| it.name == "headwater.version" && it.max >= PROTECTION_LEVEL)
    })
}

/// Gives an existing topic the config, as soon as the cluster takes it.
pub(crate) async fn protect(connection: Connect, spec: Arc<TopicSpec>) {
    if !is_wanted(&spec) {
        return;
    }
    let topic = spec.name();
    loop {
        // Only a new connection learns the current level.
        let admin = Admin { client: connection.client(), spec: Arc::clone(&spec) };
        match attempt(&admin).await {
            Ok(Outcome::Settled) => return,
            Ok(Outcome::LevelTooLow) => {}
            Err(error) if is_forbidden(&error) => {
                let command = format!(
                    "headwater config alter --topic {topic} --set {DELETION_PROTECTION}=true"
                );
                tracing::warn!(topic, %error, command, "cannot protect the topic from deletion");
                return;
            }
            Err(error) => tracing::debug!(topic, %error, "cannot protect the topic yet"),
        }
        drop(admin);
        tokio::time::sleep(PROTECT_EVERY).await;
    }
}

enum Outcome {
    Settled,
    LevelTooLow,
}

async fn attempt(admin: &Admin) -> Result<Outcome, AdminError> {
    let versions = admin.admin().broker_versions().await?;
    if !versions.supported_features().iter().any(|it| it.name == "headwater.version") {
        return Ok(Outcome::Settled);
    }
    let entry = admin.config_entry(DELETION_PROTECTION).await?;
    // A topic's own `false` is an operator's decision.
    if entry.is_some_and(|it| {
        it.source == ConfigSource::DynamicTopic || it.value.as_deref() == Some("true")
    }) {
        return Ok(Outcome::Settled);
    }
    if !has_level(&admin.admin()).await {
        return Ok(Outcome::LevelTooLow);
    }
    let operation = ConfigOperation::Set(true.to_string());
    let change = ConfigChange { name: DELETION_PROTECTION.to_owned(), operation };
    let resources = [(ConfigResource::topic(admin.name()), vec![change])].into();
    let call = AlterConfigs { resources, validate_only: false };
    admin.admin().alter_configs(call).await.into_values().collect::<Result<(), _>>()?;
    tracing::info!(topic = admin.name(), "protected the topic from deletion");
    Ok(Outcome::Settled)
}

fn is_forbidden(error: &AdminError) -> bool {
    matches!(
        error.error_code(),
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::PolicyViolation)
    )
}
