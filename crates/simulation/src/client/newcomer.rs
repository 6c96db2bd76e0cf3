//! A producer that takes an id and writes nothing. A broker that has just started needs a new block of ids for it.

use super::desk::{Desk, Role, Workload};
use crate::invariants::Sight;
use headwater_client::core::Answer;
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};

/// Pause between two requests, in ms.
const RETRY_MS: u64 = 100;

/// A client that only requests a producer id.
#[derive(Debug, Default)]
pub struct Newcomer {
    waits: bool,
    has_id: bool,
}

impl Workload for Newcomer {
    fn name(&self) -> String {
        "newcomer".to_owned()
    }

    fn role(&self) -> Role {
        Role::Changes
    }

    fn ready(&mut self, _: &mut Desk<'_>) {}

    fn answered(&mut self, _: u64, answer: Answer, desk: &mut Desk<'_>) {
        self.waits = false;
        if let Some(InitProducerIdResponse { error_code: 0, producer_id, .. }) = desk.read(answer) {
            self.has_id = true;
            desk.oracle.see(&Sight::ProducerId { id: producer_id });
        }
    }

    fn failed(&mut self, _: u64, _: &mut Desk<'_>) {
        self.waits = false;
    }

    fn wake(&mut self, desk: &mut Desk<'_>) {
        desk.wake_after_ms(RETRY_MS);
        let version = desk.version::<InitProducerIdRequest>();
        if let Some(version) = version.filter(|_| !self.waits && !self.has_id) {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            self.waits = desk.send(&request, version, 0);
        }
    }

    fn wind_down(&mut self) {}

    fn missing(&self) -> Option<String> {
        (!self.has_id).then(|| "a producer id".to_owned())
    }
}
