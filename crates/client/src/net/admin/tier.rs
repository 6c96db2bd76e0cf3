//! Sends requests of the `Tier` API, which only Headwater offers. Applications use it through
//! `headwater_operations::tier`.

use super::built_in::built_in;
use super::{AdminClient, single_result};
use crate::core::{
    AdminError, Advice, Answers, Destination, Operation, Refusal, Subject, controller_advice,
    key_result,
};
use headwater_protocol::messages::tier::{TierRequest, TierResponse};
use headwater_types::BrokerId;

impl AdminClient {
    /// Sends a tiered storage admin request to `broker`, with retries. The request's broker-side timeout is set
    /// slightly below the client's.
    ///
    /// If the future is dropped, a restore may still take effect.
    ///
    /// # Errors
    /// The broker rejects the request, does not respond, or does not know the API.
    pub async fn tier(
        &self,
        broker: BrokerId,
        mut request: TierRequest,
    ) -> Result<TierResponse, AdminError> {
        // Set the broker's timeout 10 % below the client's, so that the broker times out first and can report the
        // cause.
        let mut patience_ms = 0;
        self.fill_timeout(&mut patience_ms);
        request.timeout_ms = patience_ms - patience_ms / 10;
        single_result(self.run_built_in(TierCall { broker, request }).await)
    }
}

struct TierCall {
    broker: BrokerId,
    request: TierRequest,
}

built_in!(TierCall);

impl Operation for TierCall {
    type Key = ();
    type Value = TierResponse;
    type Request = TierRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        Subject::Resource("tiered storage".to_owned())
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::Broker(self.broker)
    }

    fn request(&self, _keys: &[()], _version: i16) -> Result<TierRequest, &'static str> {
        Ok(self.request.clone())
    }

    fn answered(&self, _keys: &[()], response: TierResponse, _version: i16) -> Answers<Self> {
        let (code, message) = (response.error_code, response.error_message.clone());
        vec![key_result(self, (), code, message.as_deref(), response)]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}
