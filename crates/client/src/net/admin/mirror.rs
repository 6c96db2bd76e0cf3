//! Sends requests of the `Mirror` API, which only Headwater offers. Applications use it through
//! `headwater_operations::mirror`.

use super::built_in::built_in;
use super::{AdminClient, single_result};
use crate::core::mirror::MirrorOrigin;
use crate::core::{
    AdminError, Advice, Answers, CallError, Destination, Operation, Refusal, SendError, Subject,
    controller_advice, key_result,
};
use headwater_protocol::extension::mirror::{IS_COMPLETE_TAG, SOURCE_ID_TAG, action, state};
use headwater_protocol::messages::mirror::{MirrorRequest, MirrorResponse};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, LeaderEpoch, Uuid};
use std::collections::BTreeMap;

impl AdminClient {
    /// Sends a Mirror request to `broker`, or to any broker if it is `None`, and retries as needed.
    ///
    /// If the future is dropped, a change may still take effect.
    ///
    /// # Errors
    /// The broker rejects the request, does not respond, or does not know the API.
    pub async fn mirror(
        &self,
        broker: Option<BrokerId>,
        mut request: MirrorRequest,
    ) -> Result<MirrorResponse, AdminError> {
        // Keep the broker's timeout at least 10 % below the client's, so that the broker times out first and can report
        // the cause.
        let mut patience_ms = 0;
        self.fill_timeout(&mut patience_ms);
        request.timeout_ms = request.timeout_ms.min(patience_ms - patience_ms / 10);
        single_result(self.run_built_in(MirrorCall { broker, request }).await)
    }

    /// The origins of those `topics` that are or were mirrored. Empty if the broker does not know the API.
    ///
    /// If `topics` is empty, it returns one arbitrary mirrored topic. Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn mirror_origins(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, MirrorOrigin>, AdminError> {
        let topics = topics.iter().map(|topic| Str::from(topic.as_str())).collect();
        let request =
            MirrorRequest { action: action::DESCRIBE_TOPICS, topics, ..Default::default() };
        let mirrors = match self.mirror(None, request).await {
            Err(AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })) => {
                Vec::new()
            }
            outcome => outcome?.mirrors,
        };
        let mut origins = BTreeMap::new();
        for mirror in &mirrors {
            for topic in &mirror.topics {
                let source_id = topic.unknown_tagged_fields.get(SOURCE_ID_TAG);
                let origin = MirrorOrigin {
                    source_id: source_id.and_then(|id| (**id).try_into().ok()).map(Uuid),
                    mirror: mirror.name.to_string(),
                    source_cluster_id: mirror.source_cluster_id.to_string(),
                    is_read_only: topic.state != state::STOPPED,
                    stop_epoch: LeaderEpoch(topic.stop_epoch),
                    is_complete: topic.unknown_tagged_fields.get(IS_COMPLETE_TAG).is_some(),
                };
                origins.insert(topic.name.to_string(), origin);
            }
        }
        Ok(origins)
    }
}

/// The operation that sends one Mirror request. It has no `Debug`, because the request may hold secrets.
struct MirrorCall {
    broker: Option<BrokerId>,
    request: MirrorRequest,
}

built_in!(MirrorCall);

impl Operation for MirrorCall {
    type Key = ();
    type Value = MirrorResponse;
    type Request = MirrorRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        match &*self.request.name {
            "" => Subject::Cluster,
            name => Subject::Resource(format!("mirror {name}")),
        }
    }

    fn destination(&self, (): &()) -> Destination {
        self.broker.map_or(Destination::AnyBroker, Destination::Broker)
    }

    fn request(&self, _keys: &[()], _version: i16) -> Result<MirrorRequest, &'static str> {
        Ok(self.request.clone())
    }

    fn answered(&self, _keys: &[()], response: MirrorResponse, _version: i16) -> Answers<Self> {
        let (code, message) = (response.error_code, response.error_message.clone());
        vec![key_result(self, (), code, message.as_deref(), response)]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
