//! A client that requests a producer id and writes nothing. This makes a broker that has just started allocate a new
//! block of producer ids.

use super::workload::{Role, Workload, WorkloadContext};
use crate::invariants::Observation;
use headwater_client::internal::core::RawResponse;
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};

/// Pause between two requests, in ms.
const RETRY_MS: u64 = 100;

/// A client that only requests a producer id.
#[derive(Debug, Default)]
pub struct ProducerIdClient {
    is_in_flight: bool,
    has_id: bool,
}

impl Workload for ProducerIdClient {
    fn name(&self) -> String {
        "newcomer".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut WorkloadContext<'_>) {}

    fn answered(&mut self, _: u64, response: RawResponse, context: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
        if let Some(InitProducerIdResponse { error_code: 0, producer_id, .. }) =
            context.read(response)
        {
            self.has_id = true;
            context.oracle.observe(&Observation::ProducerId { id: producer_id });
        }
    }

    fn failed(&mut self, _: u64, _: &mut WorkloadContext<'_>) {
        self.is_in_flight = false;
    }

    fn wake(&mut self, context: &mut WorkloadContext<'_>) {
        context.wake_after_ms(RETRY_MS);
        let version = context.version::<InitProducerIdRequest>();
        if let Some(version) = version.filter(|_| !self.is_in_flight && !self.has_id) {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            self.is_in_flight = context.send(&request, version, 0);
        }
    }

    fn wind_down(&mut self) {}

    fn missing(&self) -> Option<String> {
        (!self.has_id).then(|| "a producer id".to_owned())
    }
}
